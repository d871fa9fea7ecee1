"""The durable steps of one run of a framework's agent.

A framework makes its calls from its own tasks, with arguments that hold timestamps and random IDs,
so neither can identify a step. Instead, a run records an ID when it begins, and each of its steps
has a key that consists of that ID, the operation's name and a count.
"""

from __future__ import annotations

import hashlib
import json
import uuid
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final
from weakref import WeakKeyDictionary

import pydantic_core

from agentnode import AsyncTaskContext, PermanentError, TaskContext, current_context
from agentnode.handler.adapters import (
    Describe,
    data_digest,
    doubt,
    has_legacy_journal,
    portable,
    recorded_steps,
    state_of,
    with_input,
)
from agentnode.replay.calls.chat import mark_text, shows_reasoning
from coord.client.runs.inputs import bare_name

_MAX_NAME_CHARS: Final = 200  # a key has at most 1,024 bytes
_MAX_CHUNK_CHARS: Final = 8_192  # a chunk of output has at most 64 KiB
# These settings may hold credentials or trace IDs, which differ between replays.
_TRANSPORT: Final = ("extra_headers", "extra_query", "metadata", "retry", "timeout")

# A task may have thousands of runs, so its journal is grouped by run only once.
_journals: WeakKeyDictionary[AsyncTaskContext, dict[str, dict[str, bytes]]] = WeakKeyDictionary()


def async_context(user: str) -> AsyncTaskContext | None:
    """Return the context of the running handler, or None outside a task. `user` names the caller
    in the error for a synchronous handler."""
    ctx = current_context()
    if isinstance(ctx, TaskContext):
        raise PermanentError(
            f"{user} cannot run in a synchronous handler: declare task {ctx.type!r} with"
            " `async def`, and await the agent"
        )
    return ctx


class AgentSteps:
    """Makes the steps of one agent run. `recorded` has the outcomes from before the handler
    restarted, as JSON by key."""

    def __init__(self, ctx: AsyncTaskContext, run_id: str) -> None:
        self.ctx = ctx
        self._run_id = run_id
        self._counts: Counter[str] = Counter()
        if ctx not in _journals:
            runs = _journals[ctx] = {}
            for key, outcome in recorded_steps(ctx):
                if "@" in key:
                    runs.setdefault(key.rpartition("@")[2], {})[key] = outcome
        self.recorded: Mapping[str, bytes] = _journals[ctx].get(run_id, {})

    @classmethod
    async def begin(
        cls, ctx: AsyncTaskContext, agent: str, prompt: object, instructions: str = "", **data: Any
    ) -> AgentSteps:
        """Begin a run, or resume the recorded run of this agent with this prompt and `data`.
        `instructions` do not identify it, so that a deploy may edit them."""
        plain = pydantic_core.to_jsonable_python(
            prompt, bytes_mode="base64", fallback=lambda one: type(one).__name__
        )
        given = agent, digest(portable(json.dumps(plain, sort_keys=True)))
        if has_legacy_journal(ctx):
            return cls(ctx, await ctx.step(agent_run, *given))
        runs = state_of(ctx).setdefault(__name__, {})
        if runs.setdefault((*given, data_digest(ctx, data)), instructions) != instructions:
            doubt(
                ctx,
                "agent name",
                f"two agents named {agent!r} got the same input, but have different instructions."
                " A replay could confuse their runs: give each agent its own name",
            )
        return cls(ctx, await ctx.step(agent_run, *given, **data))

    def next_key(self, name: str, call_id: str = "") -> str:
        """Return the key for the next operation of this name. Operations that may run concurrently
        need different `call_id`s, because they can start in another order on replay."""
        key = self.peek_key(name, call_id)
        self._counts[_label(name, call_id)] += 1
        return key

    def peek_key(self, name: str, call_id: str = "") -> str:
        """Return what `next_key` would, without counting an operation."""
        label = _label(name, call_id)
        return f"{label}#{self._counts[label] + 1}@{self._run_id}"

    def owns(self, key: str) -> bool:
        """Return whether a key belongs to this run."""
        return key.endswith(f"@{self._run_id}")

    def will_replay(self, name: str) -> bool:
        """Return whether a recorded operation of this name, with any call ID, is still to come."""
        own = _label(name, "")
        labels = (key.rpartition("#")[0] for key in self.recorded if key.startswith(own))
        return any(
            f"{label}#{self._counts[label] + 1}@{self._run_id}" in self.recorded
            for label in labels
            if label == own or label.startswith(f"{own}[")
        )

    async def step(
        self, key: str, body: Callable[[], Awaitable[Any]], describe: Describe | None = None
    ) -> Any:
        """Run `body`, which returns JSON data, or return its recorded outcome. `describe` returns
        the step's input, if the agent records inputs."""
        # The lambda hides the return annotation of `body`, and makes the key the name of the span.
        function: Callable[[], Any] = lambda: body()  # noqa: E731, PLW0108
        if describe is not None:
            function = with_input(function, bare_name(key), describe)
        return await self.ctx.step(function, key=key)

    async def value(self, name: str, value: Any) -> Any:
        """Record JSON data that may differ on replay, and return it as it was first recorded."""
        return await self.ctx.step(lambda: value, key=self.next_key(name))

    def emit(self, text: str) -> None:
        """Stream text of any length to the task's readers."""
        for start in range(0, len(text), _MAX_CHUNK_CHARS):
            self.ctx.emit(text[start : start + _MAX_CHUNK_CHARS])

    def emit_reasoning(self, text: str) -> None:
        """Stream the model's reasoning, if the run is in a chat that shows it."""
        if shows_reasoning.get():
            mark_text(self.ctx._run, "reasoning", text)


def model_settings(given: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings to record. Extra headers and the like may carry credentials."""
    return {k: one for k, one in given.items() if one is not None and not k.startswith("extra_")}


def identifying_settings(given: Mapping[str, Any]) -> dict[str, Any] | None:
    """Return the settings of one run that can change the model's answer, if there are any."""
    return {k: one for k, one in given.items() if one is not None and k not in _TRANSPORT} or None


def _label(name: str, call_id: str) -> str:
    if len(name) > _MAX_NAME_CHARS or not name.isprintable():
        name = digest(name)
    return f"{name}[{digest(call_id)}]" if call_id else name


def agent_run(agent: str, prompt: str, **data: object) -> str:
    """Draw the ID of a run. The arguments only identify the step."""
    return uuid.uuid4().hex[:12]


def digest(text: str) -> str:
    """Return a short hash that is safe in keys and signal names."""
    return hashlib.sha256(text.encode("utf-8", "surrogatepass")).hexdigest()[:16]
