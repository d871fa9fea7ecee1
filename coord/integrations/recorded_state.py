"""Records what tools and hand-off callbacks change in the `deps` or `context` of a run.

Tools work on the user's own object, so the changes of overlapping calls cannot be told apart. Such
calls form a *group*, which ends with one journal entry that has all its changes and results. The
entry counts once the handler sees any of the calls end: a replay applies the changes at that point,
and a call whose own outcome was lost in a crash takes its result from the entry."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any, Final

from agentnode.handler import adapters
from coord.integrations.agent_steps import AgentSteps

_SUBJECT: Final = "the tool state"
_CONFLICT: Final = (
    "other calls or hooks use it at the same time. Give concurrent agent runs their own objects,"
    " and run tools one at a time: pass sequential=True to a Pydantic AI tool, or run_config="
    '{"tool_execution": {"max_function_tool_concurrency": 1}} to run_agent'
)
_DIFFERS: Final = (
    "the run's context or deps differs from what its tools left there. Restore the classes and"
    " hooks that a deploy has changed, and let hooks store only values that are the same in every"
    " replay. If a tool has stored a global object that has changed since, let it store the key or"
    " a copy.deepcopy. --keep continues with the state as it is"
)
_CLIENT: Final = (
    "a tool stored a client or a secret in the run's context or deps. Those are never recorded, so"
    " a restart loses it: set it in the handler, or let each tool create it if it is missing"
)
_COPY: Final = (
    "a tool stored an object in the run's context or deps that is no longer in the variable that"
    " also held it, so this replay uses a copy. If the object changes later, keep it only in the"
    " context or deps"
)
_HELD: Final = (
    "a tool stored a {} in the run's context or deps that a library, a thread or a traceback also"
    " holds. The state got a copy, so a change to one does not reach the other. Store its key, or"
    " make the copy explicit with copy.deepcopy"
)
_QUEUE: Final = (
    "a tool changed a queue or an event in the run's context or deps, which a restart does not"
    " repeat. If the handler depends on it, use a list or a bool"
)

Body = Callable[[], Awaitable[Any]]


@dataclass
class _Group:
    snapshot: adapters.Snapshot
    digest: str  # of the state when the first call began
    running: int = 0
    results: dict[str, Any] = field(default_factory=dict)  # by the keys of the calls
    error: Exception | None = None
    ended: asyncio.Event = field(default_factory=asyncio.Event)
    written: asyncio.Future[bool] | None = None


class RecordedState:
    """One state object, as the agent runs in one step, or directly in the handler, share it."""

    def __init__(self, steps: AgentSteps, state: object) -> None:
        self._ctx, self._state, self._scopes = steps.ctx, state, adapters.enclosing_steps()
        shared = adapters.state_of(self._ctx)
        if _SUBJECT not in shared:
            entries = adapters.asides_about(self._ctx, _SUBJECT)
            shared[_SUBJECT] = {key: one for one in entries for key in one["calls"]}, {}
        self._entries: dict[str, Any] = shared[_SUBJECT][0]  # the latest one of each call
        self._groups: dict[RecordedState, _Group] = shared[_SUBJECT][1]  # those that are open
        # The digests of the recorded states. The key of a callback ends with the one before it.
        self._recorded = {one.get("digest") for one in self._entries.values()}
        self._recorded.update(key.rpartition(" ")[2] for key in self._entries)
        self._tools: dict[str, object] = {}  # what each call can reach, by its key
        self._arguments: dict[str, object] = {}  # of the calls in progress
        self._replaced: dict[int, object] = {}  # the stored objects of which the state has copies
        self._unseen: dict[str, _Group] = {}  # calls whose changes are made, but do not count yet
        self._seen: set[str] = set()  # calls whose changes count
        self._latest = ""  # the digest in the last entry
        self._runs = 0

    @classmethod
    def of(cls, steps: AgentSteps, state: object) -> RecordedState:
        known = adapters.state_of(steps.ctx).setdefault(__name__, {})
        return known.setdefault((adapters.current_step(), id(state)), cls(steps, state))

    @asynccontextmanager
    async def agent_run(self, steps: AgentSteps) -> AsyncIterator[None]:
        """Enclose an agent run. Hooks run again in a replay, so compare the state at its end."""
        self._runs += 1
        try:
            yield
        finally:
            self._runs -= 1
            if not self._runs:
                self._warn_of_holders()
        if any(map(steps.owns, self._seen)):
            now = None if self in self._groups or self._unseen else self._digest()
            if (recorded := await steps.value("state", now)) and now:
                await self._expect(recorded == now or recorded == self._digest(recorded))

    async def step(
        self,
        key: str,
        name: str,
        tool: object,
        arguments: object,
        call: Body,
        step: Callable[[Body], Any],
    ) -> Any:
        """Make a tool call with `step`, and leave the state as that call first left it."""
        self._tools[key], self._arguments[key] = (tool, self._state), arguments
        try:
            return await step(lambda: self._execute(key, name, call))
        finally:
            self._arguments.pop(key, None)
            entry = self._entries.get(key, {})
            if "changes" in entry and key not in self._seen and adapters.is_recording(self._ctx):
                self._seen.update(entry["calls"])
                groups = [self._unseen.pop(one, None) for one in entry["calls"]]
                if not all(groups):  # the calls were replayed
                    await self._expect(self._apply(self._snapshot(), entry))
                elif entry["succeeded"] and self not in self._groups:
                    self._refuse_if(self._digest() != self._latest, name, _CONFLICT)

    @contextmanager
    def callback(self, key: str, function: object) -> Iterator[None]:
        """Enclose code that runs in every replay, and replace its changes with its first ones."""
        if adapters.has_legacy_journal(self._ctx):
            yield
            return
        snapshot, before = self._snapshot(), self._digest()
        self._tools[key] = function, self._state
        snapshot.shared.before_call(key)
        yield
        if self._runs > 1:
            return
        key, after = f"{key} {before}", self._digest()
        if (entry := self._entries.get(key)) and entry["digest"] != after:
            with suppress(TypeError):
                snapshot.changes()  # finds the shared objects to restore
            snapshot.undo()
            self._refuse_if(not self._apply(self._snapshot(), entry), "on_handoff", _CONFLICT)
        elif entry is None and after != before and not adapters.is_offline(self._ctx):
            with suppress(TypeError):  # the callback itself repeats a change that is not plain data
                self._write({"calls": {key: None}, "changes": snapshot.changes(), "digest": after})

    async def _execute(self, key: str, name: str, call: Body) -> Any:
        if key in self._seen:
            adapters.resume_by_node(self._ctx, lambda: None)  # its inner steps are not replayed
            if not self._entries[key]["succeeded"]:
                raise _interrupted()
            return self._entries[key]["calls"][key]
        if "changes" in self._entries.get(key, ()):
            self._take_back(key, name)
        if self not in self._groups:
            self._groups[self] = _Group(self._snapshot(), self._digest())
        return await self._call_in(self._groups[self], key, name, call)

    async def _call_in(self, group: _Group, key: str, name: str, call: Body) -> Any:
        """A call that ends before anything has changed leaves the group, and does not wait."""
        group.snapshot.shared.before_call(key)
        group.running += 1
        result, error = None, None
        try:
            try:
                result = await call()
            except Exception as raised:
                error = raised
            finally:
                self._warn_of_clients(group.snapshot)
            if self._has_changed(group):
                group.results[key], group.error = result, group.error or error
                await adapters.settled(self._ctx)  # the hooks of earlier calls belong in the entry
        except BaseException:
            if self._has_changed(group):
                group.results[key], group.error = None, group.error or _interrupted()
            raise
        finally:
            group.running -= 1
            if not group.running:
                self._close(group, name)
        if key in group.results:
            # A workspace may delay another call's inner step until this call has returned.
            self._refuse_if(group.running and adapters.open_workspaces(), name, _CONFLICT)
            await group.ended.wait()
            if group.written is None or not await asyncio.shield(group.written):
                raise _interrupted()
            error = error or group.error
        if error is not None:
            raise error
        return result

    def _warn_of_clients(self, snapshot: adapters.Snapshot) -> None:
        snapshot.changed()
        if snapshot.has_new_client and adapters.is_recording(self._ctx):
            adapters.warn_once(self._ctx, "tool client", _CLIENT)

    def _has_changed(self, group: _Group) -> bool:
        """The digest misses changes such as a new order of keys or a removed secret. They count
        only if they can be recorded, because runs in flight may rely on making them."""
        if group.results or self._digest() != group.digest:
            return True
        with suppress(TypeError):
            return any(group.snapshot.changes())
        adapters.warn_once(self._ctx, "tool client", _CLIENT)  # in a dict or a list
        return False

    def _take_back(self, key: str, name: str) -> None:
        """Cancel the entry of a call that runs again, after a crash or a failed try."""
        entry = self._entries[key]
        if (group := self._unseen.get(key)) is not None:
            self._refuse_if(self._digest() != entry["digest"], name, _CONFLICT)
            group.snapshot.undo()
            self._unseen = {k: one for k, one in self._unseen.items() if one is not group}
        self._write({"calls": dict.fromkeys(entry["calls"])})

    def _close(self, group: _Group, name: str) -> None:
        del self._groups[self]
        group.ended.set()
        changed = {id(one[0]) for one in group.snapshot.changed()}
        if group.snapshot.has_changed_queue():
            adapters.warn_once(self._ctx, "tool queue", _QUEUE)
        if not (group.results and adapters.is_recording(self._ctx)):
            return
        snapshot, self._latest = group.snapshot, self._digest()
        for other, one in self._groups.items():
            is_caller = one.running == 1 and other._scopes[0] in self._scopes[1:]
            self._refuse_if(not is_caller and changed & one.snapshot.paths.keys(), name, _CONFLICT)
        entry = {"calls": group.results, "succeeded": group.error is None, "digest": self._latest}
        try:
            entry["changes"] = snapshot.changes()
        except TypeError as error:
            self._refuse_if(True, name, str(error))
        snapshot.undo()  # the first execution continues with exactly what a replay will get
        self._refuse_if(
            self._digest() != group.digest or not self._apply(snapshot, entry),
            name,
            "an object such as a buffer, an array or a random generator has changed in place. Keep"
            " that state in lists, dicts, sets or dataclasses",
        )
        self._replaced |= snapshot.take_replaced(self._arguments)
        self._unseen.update(dict.fromkeys(group.results, group))
        group.written = self._write(entry)

    def _warn_of_holders(self) -> None:
        """Warn if a stored object has a holder that the search for shared objects has missed."""
        replaced, self._replaced = self._replaced, {}
        for one in adapters.held_elsewhere(replaced)[:1]:
            adapters.warn_once(self._ctx, "tool holder", _HELD.format(type(one).__name__))

    def _write(self, entry: dict[str, Any]) -> asyncio.Future[bool]:
        self._entries.update(dict.fromkeys(entry["calls"], entry))
        return adapters.write_aside(self._ctx, _SUBJECT, entry)

    def _apply(self, snapshot: adapters.Snapshot, entry: dict[str, Any]) -> bool:
        with suppress(LookupError, AttributeError):
            snapshot.apply(entry["changes"])
        if snapshot.has_copy:
            adapters.warn_once(self._ctx, "tool copy", _COPY)
        return self._digest() == entry["digest"]

    async def _expect(self, is_as_recorded: bool) -> None:
        if not (is_as_recorded or adapters.is_kept(self._ctx, _DIFFERS)):
            await adapters.park(self._ctx, _DIFFERS)

    def _refuse_if(self, condition: object, name: str, why: str) -> None:
        if condition:
            text = f"cannot record how the run's context or deps changed while {name!r} ran: {why}"
            adapters.doubt(self._ctx, "tool state", text)

    def _snapshot(self) -> adapters.Snapshot:
        return adapters.snapshot_of(self._ctx, self._state, self._tools)

    def _digest(self, *expected: str) -> str:
        return adapters.data_digest(self._ctx, self._state, expected or self._recorded)


def _interrupted() -> RuntimeError:
    return RuntimeError(
        "a parallel tool call was interrupted after the run's context or deps had changed, so this"
        " call has no outcome either. A retry repeats both"
    )
