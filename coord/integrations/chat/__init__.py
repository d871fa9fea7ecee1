"""A durable chat endpoint for the Vercel AI SDK and AG-UI.

`posting` decides what a message means. `task` and `answering` run each turn as a task, and
`conversation` keeps the turns in a topic. `following` merges the output of a turn's tasks into
`parts`, which `app` sends in one of the `protocols`."""

from coord.integrations.chat.app import chat_app
from coord.integrations.chat.drafts import Draft, emit_reasoning
from coord.integrations.chat.task import chat_task
from coord.integrations.chat.tools import browser_tool, call_tool
from coord.integrations.chat.turn import Turn

__all__ = ["Draft", "Turn", "browser_tool", "call_tool", "chat_app", "chat_task", "emit_reasoning"]
