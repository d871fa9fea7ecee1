"""The task that answers one message."""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from agentnode import Agent, Concurrency, Context, PermanentError, key
from agentnode.handler.adapters import is_from_file, is_offline, own_client
from agentnode.ownership.owners import StoredName
from agentnode.replay.calls.chat import begin_turn
from agentnode.replay.execution.output import CHAT_LABEL
from agentnode.sdk.function import TaskFunction
from coord.client import Client
from coord.client.durations import Duration
from coord.client.owned.kinds import CHAT
from coord.client.serializer.annotations import signature_of
from coord.client.serializer.surrogates import well_formed
from coord.common.task_options.conflicts import check_options
from coord.integrations.chat.answering import Answering
from coord.integrations.chat.conversation import Conversation, check_id
from coord.integrations.chat.following import Viewer
from coord.integrations.chat.parts import Exchange
from coord.integrations.chat.turn import Turn

Handler = Callable[[Context, Turn], Awaitable[str | None]]

_MAX_NAME_BYTES: Final = 120  # with the longest ID, it fills the name of a topic


def chat_task(
    agent: Agent,
    *,
    user_approvals: Iterable[str] = (),
    history: int = 50,
    expire_after_ms: Duration = 0,
    conversations: str = "",
    **options: Any,
) -> Callable[[Handler], TaskFunction[..., str]]:
    """Declare `async def handler(ctx, turn)` as the task that answers chat messages.

    The answer consists of what the handler and its children emit, and the text that it returns.
    The task's arguments are `conversation`, `text`, `message_id` and `user`, and its result is the
    answer's text. `details` is reserved for `chat_app`. The turns of a conversation run in order.

    `user_approvals` names the approvals that the chat's user decides. All others, and all with
    `roles`, wait for an operator.

    The handler gets the last `history` turns. A conversation is deleted `expire_after_ms` after
    its last message, by default never. The other options are those of `Agent.task`.

    Conversations are stored in the topics `chat/NAME/ID`. `conversations` is required, and sets
    NAME. Keep it when you rename or move the function.
    """
    if not isinstance(agent, Agent):
        raise TypeError("write the decorator with an agentnode.Agent: @chat_task(agent)")
    if history < 0:
        raise ValueError(f"history must be a number of turns, not {history}")
    names = [user_approvals] if isinstance(user_approvals, str) else list(user_approvals)
    if not all(isinstance(one, str) for one in names):
        raise TypeError('user_approvals must list the names of approvals or tools, as in ["buy"]')
    if not (conversations.isprintable() and len(conversations.encode()) <= _MAX_NAME_BYTES):
        raise ValueError(
            f"conversations must be printable and at most {_MAX_NAME_BYTES} bytes:"
            f" {conversations!r}"
        )
    check_options("@chat_task", options)
    options["labels"] = {**options.get("labels", {}), CHAT_LABEL: key("conversation")}
    options["concurrency"] = Concurrency(key("conversation"), strategy="ordered")
    options["durable_output"] = True

    def declare(handler: Handler) -> TaskFunction[..., str]:
        if not inspect.iscoroutinefunction(handler) or len(signature_of(handler).parameters) != 2:
            raise TypeError("a chat task must be `async def handler(ctx: Context, turn: Turn)`")

        async def turn(
            ctx: Context,
            conversation: str,
            text: str,
            message_id: str = "",
            user: str = "",
            details: dict[str, Any] | None = None,
        ) -> str:
            own = Exchange(ctx.task_id, message_id or f"{ctx.task_id}-user", text)
            return await chat.answer(ctx, conversation, own, user, details or {})

        # The worker detects a deploy from the file of the wrapped function.
        turn.__annotations__.update(ctx=Context, details=dict[str, Any] | None)
        vars(turn).update(__signature__=inspect.signature(turn), __wrapped__=handler)
        for name in ("__name__", "__qualname__", "__module__", "__doc__"):
            setattr(turn, name, getattr(handler, name))
        task = agent.task(**options)(turn)
        task._signature.omitted_if_none = ("details",)
        stored_name = task._owners.add(task._as_owner(CHAT, "", conversations))
        chat = vars(task)["_chat"] = Chat(
            handler, stored_name, frozenset(names), history, expire_after_ms
        )
        return task

    return declare


@dataclass(frozen=True)
class Chat:
    """A declared chat handler."""

    handler: Handler
    stored_name: StoredName
    user_approvals: frozenset[str]
    history: int
    expire_after_ms: Duration

    async def _view(self, client: Client, name: str) -> Conversation:
        viewer, prefix = Viewer(client, name, self.user_approvals), await self.stored_name(client)
        return Conversation(viewer, f"chat/{prefix}/", self.expire_after_ms)

    async def _topic(self, ctx: Context, name: str) -> str:
        """Raises HeldBackError, which returns the task to its queue without using an attempt."""
        if is_from_file(ctx):
            return f"chat/{self.stored_name.declared.name}/{name}"
        return f"chat/{await self.stored_name(ctx.client, is_preview=is_offline(ctx))}/{name}"

    async def open(self, client: Client, name: str) -> Conversation:
        check_id("conversation", name)
        conversation = await self._view(client, name)
        await conversation.load()
        return conversation

    async def answer(
        self, ctx: Context, name: str, own: Exchange, user: str, details: dict[str, Any]
    ) -> str:
        if ctx.task_id == "local":
            raise RuntimeError(
                "a chat task needs a worker: submit it, or call agent.run(task, conversation, text)"
            )
        topic = await self._topic(ctx, name)
        begin_turn(ctx._run)
        view = partial(self._view, own_client(ctx), name)
        answering = Answering(ctx, name, topic, view, own, details)
        returned = await self.handler(ctx, await answering.begin(user, self.history))
        if not isinstance(returned, str | None):
            raise PermanentError(
                f"a chat task must return text or None, not {type(returned).__name__}: send data"
                " with ctx.emit"
            )
        return await answering.end(
            well_formed(returned or ""), may_expire=bool(self.expire_after_ms)
        )
