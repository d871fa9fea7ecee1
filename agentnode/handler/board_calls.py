"""The durable calls behind `ctx.board`.

- A read is a step.
- A write is a command that carries its journal entry. An update reads and tries again within that
  one call, so only the try that succeeds is recorded.
- A watch alternates between a step that looks at the key and a wait for the signal of a change.
  Only the first look needs an identity: the other calls have keys.

Threads run the same code, with calls that block and never yield."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import itertools
import json
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from dataclasses import asdict, replace
from functools import partial
from typing import Any, Final, TypeVar

from agentnode.base.ports import CoordError, JournalEntry, JournalState
from agentnode.errors import InsideStepError, NotConnectedError, PermanentError, WaitTimeoutError
from agentnode.handler.messages import watched
from agentnode.replay.calls.commands import command_of
from agentnode.replay.calls.coroutines import DurableCall
from agentnode.replay.calls.events import WaitOptions
from agentnode.replay.calls.threads import BlockingCall, OnLoop
from agentnode.replay.execution.branches import Origin
from agentnode.replay.execution.run import Run, Send
from agentnode.replay.execution.scope import current_step
from agentnode.replay.execution.unreadable import may_drop, read_or_park
from agentnode.replay.journal.arguments import target_mark
from agentnode.replay.journal.call import Call, Kind, step_of, wait_of
from agentnode.replay.journal.marks import digest
from agentnode.replay.journal.store import insist
from coord.client import BoardAuthor, BoardEntry
from coord.client.boards.requests import BoardRequests, Write, Written, written_in
from coord.client.boards.values import (
    Condition,
    Update,
    check_text,
    decoded,
    dropped,
    encode,
    type_like,
)
from coord.client.journal_types import JournalCall

T = TypeVar("T")

_CALLED_DIRECTLY: Final = "local"  # the task id that `agentnode.sdk.local` makes up
_READS: Final = ("get", "list", "watch")
_SHOWN_CHARS: Final = 40  # of a key, in the names of journal entries and signals


class BoardCalls:
    """The calls of one run about one board: that with a `name`, that of the workflow with an id, or
    without either that of the task's workflow. `on_loop` is given in threads."""

    def __init__(
        self, run: Run, on_loop: OnLoop | None = None, name: str = "", workflow_id: str = ""
    ) -> None:
        self.origin = run.origin
        self._run, self._on_loop = run, on_loop
        self._name, self._workflow_id = name, workflow_id
        # By board and key, the last value that was read with a type that ignores a field of it.
        self._partly_read: dict[tuple[str, str, str], tuple[bytes, Any]] = {}

    def other(self, *, name: str = "", workflow_id: str = "") -> BoardCalls:
        """Return the calls about another board."""
        given = name or workflow_id
        if not isinstance(given, str) or not given:
            raise ValueError(f"a board's name or workflow id must be non-empty text, not {given!r}")
        calls = BoardCalls(self._run, self._on_loop, name, workflow_id)
        calls._partly_read = self._partly_read
        return calls

    def watched(self, write: Coroutine[Any, Any, T]) -> Coroutine[Any, Any, T]:
        """Return a write of an async handler, whose task fails if the write is never awaited."""
        named: Any = write
        named.__name__ = f"board.{named.__name__}"
        return watched(self._run, write)

    # ---- reads

    async def get(self, origin: Origin, key: str, default: Any, returns: Any) -> Any:
        entry = await self.entry(origin, key, type_like(default, returns))
        return entry.value if entry.version else default

    async def entry(self, origin: Origin, key: str, returns: Any) -> BoardEntry:
        read = partial(self._requests().read, key)
        call = self._call("get", key, [], origin)
        outcome = await self._step(call, origin, read, lambda one: _packed([one], returns))
        return (await self._read(outcome, returns))[0]

    async def entries(
        self, origin: Origin, prefix: str, returns: Any, after: str, limit: int | None, omit: bool
    ) -> list[BoardEntry]:
        read = partial(self._requests().list, prefix, after, limit, omit_values=omit)
        call = self._call("list", prefix, [after, limit, omit], origin)
        outcome = await self._step(call, origin, read, lambda found: _packed(found, returns))
        return await self._read(outcome, returns)

    async def _read(self, outcome: bytes, returns: Any) -> list[BoardEntry]:
        """Return the entries in the outcome of a read, which fitted its type when it ran."""
        stored = _unpacked(outcome)
        found = await read_or_park(
            self._run, self._on_loop, lambda: [decoded(one, returns) for one in stored]
        )
        for one in stored:
            place = self._name, self._workflow_id, one.key
            if one.value is not None and dropped(one.value, returns):
                self._partly_read[place] = one.value, returns
            elif one.value is not None:
                self._partly_read.pop(place, None)
        return found

    # ---- writes

    async def set(self, origin: Origin, key: str, value: Any) -> int:
        return (await self._store(origin, "set", key, value, None)).version

    async def compare_and_set(self, origin: Origin, key: str, version: int, value: Any) -> bool:
        return (await self._store(origin, "compare_and_set", key, value, version)).applied

    async def delete(self, origin: Origin, key: str, version: int | None) -> bool:
        call = self._call("delete", key, [version], origin)
        written = await self._write(call, origin, Write(key, b"", version, delete=True))
        return written.applied and written.existed

    async def clear(self, origin: Origin) -> bool:
        call = self._call("clear", "", [], origin)
        return (await self._write(call, origin, Write("", clear=True))).existed

    async def update(
        self, origin: Origin, key: str, change: Callable[[Any], T], default: Any, returns: Any
    ) -> T:
        requests, lost = self._requests(), list[str]()
        update = Update(key, change, default, returns, lost.extend)
        write = Write(key)

        async def read() -> BoardEntry:
            await asyncio.sleep(update.pause_s())
            return await requests.read(key)

        def compute(old: BoardEntry) -> None:
            nonlocal write
            lost.clear()
            write = Write(key, update.apply(old), old.version, is_update=True)

        def send(call: JournalCall) -> Awaitable[JournalEntry | None]:
            return requests.record(write, call)

        function = _identity_of(change) if self._run.has_legacy_journal else change
        call = self._call("update", key, [function], origin)._replace(function=change)
        prepare = self._keeping_fields(origin, key, lost, self._then(read, compute))
        result = partial(update.result, (await self._command(call, origin, send, prepare)).outcome)
        value: T = await read_or_park(self._run, self._on_loop, result)
        return value

    async def _store(
        self, origin: Origin, what: str, key: str, value: Any, version: int | None
    ) -> Written:
        data = encode(key, value)
        call = None
        if not isinstance(value, bytes):  # the JSON of a set differs from one process to the next
            with contextlib.suppress(PermanentError):
                call = self._call(what, key, [version, value], origin)
        call = call or self._call(
            what, key, [version, "", hashlib.sha256(data).hexdigest()], origin
        )
        read = self._partly_read.get((self._name, self._workflow_id, key))
        lost = [] if read is None else dropped(*read, data)
        prepare = self._keeping_fields(origin, key, lost) if lost else None
        return await self._write(call, origin, Write(key, data, version), prepare)

    async def _write(
        self, call: Call, origin: Origin, write: Write, prepare: Callable[[], Any] | None = None
    ) -> Written:
        send = partial(self._requests().record, write)
        return written_in(await self._command(call, origin, send, prepare))

    def _keeping_fields(
        self, origin: Origin, key: str, lost: list[str], first: Callable[[], Any] | None = None
    ) -> Callable[[], Any]:
        """Return a function that calls `first`, and then parks the run if a write would drop the
        fields in `lost`. It does not run for a write that is replayed."""
        run, on_loop = self._run, self._on_loop

        def must_park() -> bool:
            return bool(lost) and not may_drop(run, lost, f"board key {key[:_SHOWN_CHARS]!r}")

        async def board() -> None:
            if first is not None:
                await first()
            if must_park():
                await run.park(origin)

        def in_thread() -> None:
            if first is not None:
                first()
            if on_loop is not None and must_park():
                on_loop(run.park(origin))

        return board if on_loop is None else in_thread

    # ---- watches

    async def watch(
        self, origin: Origin, key: str, condition: Condition, timeout_ms: int | None
    ) -> BoardEntry:
        if origin.scope is not None and origin.scope.running:
            raise InsideStepError(
                f"{origin.scope.call} is still running, and a watch inside it would cut it off:"
                " watch the board in the handler, outside the step"
            )
        run, requests = self._run, self._requests()
        call, timed_out = self._call("watch", key, [condition.after], origin), False
        state: dict[str, Any] = {}

        async def read() -> tuple[BoardEntry, int]:
            return await requests.read(key), int(run.waits.now_ms())

        def look(seen: tuple[BoardEntry, int]) -> bytes | dict[str, Any]:
            """Return the entry that ends the watch, or what the next wait needs."""
            entry, now_ms = seen
            if condition.is_met(entry):
                return _packed([entry], condition.returns)
            step = current_step()
            assert step is not None
            own = None if timeout_ms is None else now_ms + timeout_ms
            kept = state or {"token": digest(step.slot.key, 12), "deadline_ms": own}
            is_late = kept["deadline_ms"] is not None and kept["deadline_ms"] <= now_ms
            return {**kept, "version": entry.version, "is_late": is_late}

        for count in itertools.count(1):
            outcome = await self._step(call, origin, read, look)
            if isinstance(outcome, bytes):
                break
            if timed_out or outcome["is_late"]:
                raise WaitTimeoutError(f"timed out waiting for board key {key!r}")
            state, name = outcome, f"board.watch {key[:_SHOWN_CHARS]!r} {outcome['token']}"
            waiting = self._wait(run.origin(), f"{name} wait {count}", key, state)
            timed_out = await waiting if self._on_loop is None else self._on_loop(waiting)
            origin = run.origin()
            call = Call(Kind.STEP, f"{name} look {count}", True, internal=True)
        return (await self._read(outcome, condition.returns))[0]

    async def _wait(self, origin: Origin, name: str, key: str, state: dict[str, Any]) -> bool:
        """Wait for a key to change, and return whether the deadline came first. Each run that does
        not replay the wait asks for the signal again, as a retry or a fork of the task must."""
        run, signal = self._run, f"$board:{key[:_SHOWN_CHARS]}:{state['token']}"
        ask, is_asked = partial(self._requests().watch, key, state["version"], signal), False

        async def prepare() -> None:
            nonlocal is_asked
            if not run.history.signals.get(signal):
                is_asked = True
                await insist(run.held, ask)

        async def withdraw() -> None:
            with contextlib.suppress(CoordError):  # the end of the task removes the watch too
                await ask(cancel=True)

        options: WaitOptions = {}
        if state["deadline_ms"] is not None:
            options["timeout_ms"] = state["deadline_ms"] - int(run.waits.now_ms())
        wait, is_signalled = DurableCall(run, wait_of([], name), origin), False
        try:
            entry = await wait.wait([signal], options, prepare)
            run.observed.add(entry.stored_key)
            is_signalled = entry.state is JournalState.WAITED
            return not is_signalled
        finally:
            if is_asked and not is_signalled and run.is_recording:
                run.journal.keep(withdraw())

    # ---- durable calls

    def _requests(self) -> BoardRequests:
        held = self._run.held
        if held.claim.task_id == _CALLED_DIRECTLY:
            raise NotConnectedError(
                "ctx.board needs a worker, but this function was called directly: submit it as a"
                " task (coord.testing.LocalCluster runs tasks in tests)"
            )
        boards = self._run.services.client().boards
        workflow_id = self._workflow_id or held.workflow_id
        if self._name:
            board = boards.named(self._name)
        elif workflow_id:
            board = boards.of_workflow(workflow_id)
        else:
            raise PermanentError(
                f"task {held.claim.task_id} is not part of a workflow, so it has no board of its"
                " own: use ctx.board.named(NAME), or ctx.board.of_workflow(ID). A child of"
                " ctx.call needs its parent's ctx.workflow_id as an argument for that"
            )
        task_id, fencing_token = held.key
        return replace(board.requests, task_id=task_id, fencing_token=fencing_token)

    def _call(self, what: str, key: str, arguments: Sequence[Any], origin: Origin) -> Call:
        """Return a call whose journal entry shows the key."""
        check_text("a board key", key)
        scope = [self._name, self._workflow_id]
        target = "" if what in _READS else target_mark([*scope, key])
        call = command_of(
            self._run, f"board.{what}", [*scope, key, *arguments], None, origin, target
        )

        def showing_key(identity: str) -> str:
            name, _, hashed = identity.rpartition(":")
            return f"{name} {key[:_SHOWN_CHARS]!r}:{hashed}" if key and identity else identity

        return call._replace(identity=showing_key(call.identity), former=showing_key(call.former))

    def _then(
        self, read: Callable[[], Awaitable[T]], then: Callable[[T], Any]
    ) -> Callable[[], Any]:
        """Return a function that reads on the event loop, and continues where the handler runs."""
        on_loop = self._on_loop
        reading: Callable[[], Coroutine[Any, Any, T]] = partial(insist, self._run.held, read)

        async def board() -> Any:
            return then(await reading())

        return board if on_loop is None else lambda: then(on_loop(reading()))

    async def _step(
        self, call: Call, origin: Origin, read: Callable[[], Awaitable[T]], then: Callable[[T], Any]
    ) -> Any:
        function = self._then(read, then)
        function.__name__ = getattr(call.function, "__name__", "board.watch")  # for traces
        call = call._replace(function=function, args=())
        if self._on_loop is None:
            return await DurableCall(self._run, call, origin).step()
        return BlockingCall(self._run, call, origin, self._on_loop).step()

    async def _command(
        self, call: Call, origin: Origin, send: Send, prepare: Callable[[], Any] | None = None
    ) -> JournalEntry:
        call = call._replace(args=())
        if self._on_loop is None:
            return await DurableCall(self._run, call, origin).command(send, prepare)
        return BlockingCall(self._run, call, origin, self._on_loop).command(send, prepare)


def _identity_of(change: Callable[[Any], Any]) -> str:
    """Return the name of a function, with the arguments of a partial if they are plain data."""
    try:
        return step_of(change, key=None).identity
    except PermanentError:
        return ""


def _packed(entries: Sequence[BoardEntry], returns: Any) -> bytes:
    """Return stored entries as one outcome: a line of JSON, and then their values. A value of the
    wrong type fails the step, so that a retry reads the key again."""
    for one in entries:
        decoded(one, returns)
    heads = [asdict(replace(one, value=one.value is not None)) for one in entries]
    values = [one.value for one in entries if one.value is not None]
    return b"".join([json.dumps(heads, separators=(",", ":")).encode(), b"\n", *values])


def _unpacked(outcome: bytes) -> list[BoardEntry]:
    at, found = outcome.index(b"\n") + 1, []
    for head in json.loads(outcome[:at]):
        value = outcome[at : (at := at + head["size"])] if head["value"] else None
        author = head["author"] and BoardAuthor(**head["author"])
        found.append(BoardEntry(**{**head, "value": value, "author": author}))
    return found
