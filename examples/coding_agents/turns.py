"""One turn of a conversation, over the Agent Client Protocol (ACP).

A turn starts the agent, loads its session, sends one prompt and stops the agent. If the agent asks
to use a tool, the turn ends there. After a person has approved the call, the next turn tells the
agent to repeat it, and permits exactly that call."""

from __future__ import annotations

import asyncio
import json
import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import acp
from acp import schema

from agentnode import Context, PermanentError, SideEffectNotDoneError
from examples.coding_agents.process import agent_process
from examples.coding_agents.proxy import model_proxy

START_TIMEOUT_S = 120
LABEL = re.compile(r"\(This is turn \d+\.\)")  # see `_label`
NEEDS_LOGIN = acp.RequestError.auth_required().code

Call = dict[str, Any]


@dataclass(frozen=True)
class Turn:
    number: int = 0
    session_id: str = ""
    answer: str = ""
    wants: Call | None = None  # the tool call at which the agent was stopped
    is_cut_off: bool = False  # whether the agent has stopped at a limit, such as that of tokens


async def take_turn(
    ctx: Context, root: Path, agent: str, previous: Turn, prompt: str, approved: Call | None = None
) -> Turn:
    client = Client(ctx, approved)
    try:
        # If the process or a model request fails, the group interrupts the conversation.
        async with (
            asyncio.TaskGroup() as tasks,
            model_proxy(tasks, client.note_model_error) as proxy,
            agent_process(ctx, tasks, agent, root, proxy) as (stdin, stdout),
            acp.connect_to_agent(client, stdin, stdout) as connection,
        ):
            try:
                async with asyncio.timeout(START_TIMEOUT_S):
                    session_id = await client.open_session(connection, str(root / "repo"), previous)
            except TimeoutError:
                raise TimeoutError(
                    f"{agent} has not opened a session within {START_TIMEOUT_S} s: check that this"
                    " command speaks ACP on its standard input and output, and needs no login"
                ) from None
            return await client.send(connection, session_id, previous.number + 1, prompt)
    except BaseExceptionGroup as group:
        # A TaskGroup wraps its errors. coord needs the first one itself, to tell from its type
        # whether to retry, to fail or to wait for the budget.
        error = group.exceptions[0]
    if isinstance(error, acp.RequestError) and error.code == NEEDS_LOGIN and not client.model_error:
        error = PermanentError(f"{agent} needs a login: configure it to use an API key. {error}")
    if client.model_error and isinstance(error, acp.RequestError):
        error = ConnectionError(f"{client.model_error}, and the agent has given up: {error}")
    if client.approved and isinstance(error, Exception) and not isinstance(error, PermanentError):
        # The approval is still unused, so a retry needs no new one.
        raise SideEffectNotDoneError(f"the turn failed before the call: {error!r}") from error
    raise error


class Client:
    """Our side of the protocol. The library calls `session_update` and `request_permission`."""

    def __init__(self, ctx: Context, approved: Call | None) -> None:
        self.approved = approved
        self.model_error = ""  # why the latest model request has failed, if it has
        self._ctx = ctx
        self._is_loading = True
        self._text = ""  # the replayed history, and then the answer
        self._prompts = ""  # those of the replayed history since its last answer
        self._calls: dict[str, dict[str, Any]] = {}  # the agent reports each one in parts
        self._wants: Call | None = None
        self._cannot_allow = False

    def on_connect(self, connection: acp.Agent) -> None:
        self._connection = connection

    def note_model_error(self, error: str) -> None:
        if error and error != self.model_error:  # an agent may retry in silence for minutes
            self._show(f"({error})\n")
        self.model_error = error

    async def open_session(self, connection: acp.Agent, cwd: str, previous: Turn) -> str:
        offered = (await connection.initialize(acp.PROTOCOL_VERSION)).agent_capabilities
        if not (offered and offered.load_session):
            raise PermanentError("the agent cannot load sessions: use one that has `loadSession`")
        if not previous.session_id:
            return str((await connection.new_session(cwd=cwd)).session_id)
        lost = f"the agent has lost the history of session {previous.session_id}"
        try:
            await connection.load_session(cwd=cwd, session_id=previous.session_id)
        except acp.RequestError as error:
            raise PermanentError(f"{lost}: {error} {error.data or ''}") from error
        # An agent replays the history while it loads. Some accept a damaged one without an error.
        history = self._text + "".join(LABEL.findall(self._prompts))
        _, found, after = history.rpartition(_label(previous.number))
        # The last 40 characters show that the answer was saved to its end. An agent need not
        # save an answer that was interrupted.
        is_interrupted = previous.wants or previous.is_cut_off
        ending = "" if is_interrupted else _without_spaces(previous.answer)[-40:]
        if not found or ending not in _without_spaces(after):
            raise PermanentError(f"{lost}: turn {previous.number} is missing or incomplete")
        return previous.session_id

    async def send(self, connection: acp.Agent, session_id: str, number: int, prompt: str) -> Turn:
        self._is_loading, self._text, self._prompts = False, "", ""
        self._show(f"> {prompt}\n")
        text = schema.TextContentBlock(type="text", text=f"{prompt}\n\n{_label(number)}")
        reason = (await connection.prompt(session_id=session_id, prompt=[text])).stop_reason
        is_cut_off = reason in ("max_tokens", "max_turn_requests")
        if self._cannot_allow:
            raise PermanentError("the agent offers no permission for one call: use one that does")
        if not (reason == "end_turn" or is_cut_off or self._wants):
            raise PermanentError(f"the agent has stopped before it finished: {reason}")
        self._show("\n" if self._text else "")
        return Turn(number, session_id, self._text, self._wants, is_cut_off)

    async def session_update(self, session_id: str, update: Any, **_: Any) -> None:
        match update:
            case schema.ToolCallStart() | schema.ToolCallProgress():
                self._note(update)
            case schema.UserMessageChunk(content=schema.TextContentBlock(text=text)):
                # Only the labels matter. After a compaction, an agent may prompt itself within
                # an answer, and show that only when it replays the history.
                self._prompts += text if self._is_loading else ""
            case schema.AgentMessageChunk(content=schema.TextContentBlock(text=text)):
                self._text += "".join(LABEL.findall(self._prompts)) + text
                self._prompts = ""
                self._show("" if self._is_loading else text)

    async def request_permission(
        self,
        session_id: str,
        tool_call: schema.ToolCallUpdate,
        options: list[schema.PermissionOption],
        **_: Any,
    ) -> schema.RequestPermissionResponse:
        call = _describe(self._note(tool_call))
        once = next((one.option_id for one in options if one.kind == "allow_once"), None)
        if call == self.approved and once is not None and not self._wants:
            self.approved = None
            allowed = schema.AllowedOutcome(outcome="selected", option_id=once)
            return schema.RequestPermissionResponse(outcome=allowed)
        self._wants = self._wants or call
        self._cannot_allow |= once is None  # an approval could never be used
        await self._connection.cancel(session_id=session_id)
        return schema.RequestPermissionResponse(outcome=schema.DeniedOutcome(outcome="cancelled"))

    def _note(self, part: Any) -> dict[str, Any]:
        """Add a part to what is known about its tool call, and return all of it."""
        known = self._calls.setdefault(part.tool_call_id, {})
        known.update(part.model_dump(mode="json", exclude_none=True))
        return known

    def _show(self, text: str) -> None:
        for start in range(0, len(text), 10_000):  # a chunk holds at most 64 KiB
            self._ctx.emit(text[start : start + 10_000])


def _describe(reported: dict[str, Any]) -> Call:
    """Return what a person approves. Some agents describe an edit only by its diffs."""
    call = {name: reported[name] for name in ("title", "kind", "raw_input") if name in reported}
    diffs = [one for one in reported.get("content", ()) if one["type"] == "diff"]
    return call | ({"diffs": diffs} if diffs else {})


def quote(call: Call) -> str:
    """Return a call as text for a prompt, without diffs whose new text is already in its input."""
    given = json.dumps(call.get("raw_input"))
    texts = [json.dumps(one["new_text"])[1:-1] for one in call.get("diffs", ())]
    if call.get("raw_input") and all(one in given for one in texts):
        call = {name: one for name, one in call.items() if name != "diffs"}
    return json.dumps(call)


def _label(number: int) -> str:
    """Prompts may repeat, so each gets a label by which it is found in the history."""
    return f"(This is turn {number}.)"


def _without_spaces(text: str) -> str:
    return "".join(text.split())
