"""Reads the output of a turn and of its descendants, as one list of parts.

A child's parts appear where its parent started it, so the order does not depend on timing, and
every reader arrives at the same list."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncGenerator, Callable, Coroutine, Iterator
from contextlib import aclosing, closing, suppress
from functools import partial
from typing import Any, Final, Literal, NamedTuple

from agentnode.replay.calls.chat import MARKER
from agentnode.replay.execution.output import CHAT_LABEL
from coord.client import (
    Client,
    NotFoundError,
    OutputChunk,
    OutputEvent,
    OutputGap,
    OutputReset,
    TaskState,
    Workflow,
)
from coord.client.serializer.surrogates import well_formed
from coord.client.tasks.approvals import APPROVAL_SIGNAL, BYTES_MARK
from coord.client.tasks.durable_reading import stored_output
from coord.integrations.chat.folding import BROWSER, Fold
from coord.integrations.chat.parts import Part, omitted, to_json

MAX_ANSWER_CHARS: Final = 4_000_000
_RUN_CHARS: Final = 1_000  # that each descendant counts, which bounds their number
_DATA_CHARS: Final = 100  # that a chunk other than text counts in addition
_OUTAGE_MS: Final = 60_000
_LINGER_S: Final = 1.0
_POLL_S: Final = (0.02, 1.0)
_LISTED_TASKS: Final = 100  # of a map or a loop

Mode = Literal["stored", "remains", "live"]
"""What to read: the journals, also what cancelled tasks did not store, or all until the end."""


class Viewer(NamedTuple):
    """The user of a conversation, who may decide the `approvals` with these names."""

    client: Client
    conversation: str
    approvals: frozenset[str]


async def read_parts(viewer: Viewer, task_id: str, mode: Mode = "stored") -> tuple[Part, ...]:
    """Return the answer of a turn as it is now."""
    with closing(Follower(viewer, task_id, mode)) as follower:
        while follower.jobs:
            await follower.wait()
        return follower.parts()


class Follower:
    """Reads only while its owner is in `wait`, so a stalled owner accumulates nothing here.
    `needs_user` is set when a task has suspended with a request that the user can decide."""

    def __init__(self, viewer: Viewer, task_id: str, mode: Mode) -> None:
        self.viewer, self.mode = viewer, mode
        self.changed, self.wanted = asyncio.Event(), asyncio.Event()
        self.jobs: set[asyncio.Task[None]] = set()
        self.size = 0
        self.needs_user = False
        self._error: BaseException | None = None
        self._root = _Task(self, task_id)

    @property
    def has_ended(self) -> bool:
        return self._root.reading.done()

    def parts(self) -> tuple[Part, ...]:
        """Return the answer so far. Raises the error that has ended a read."""
        if self._error is not None:
            raise self._error
        return tuple(self._root.parts())

    async def wait(self) -> None:
        """Return when something may have changed."""
        self.wanted.set()
        await self.changed.wait()
        self.changed.clear()
        self.wanted.clear()

    def start(self, job: Callable[[], Coroutine[Any, Any, None]]) -> asyncio.Task[None]:
        async def run() -> None:
            try:
                await job()
            except Exception as error:
                self._error = error

        task = asyncio.create_task(run())
        self.jobs.add(task)
        task.add_done_callback(self._finished)
        return task

    def _finished(self, task: asyncio.Task[None]) -> None:
        self.jobs.remove(task)
        self.changed.set()

    def close(self) -> None:
        for job in self.jobs:
            job.cancel()


class _Run:
    """A task or a workflow that is being read."""

    def __init__(self, follower: Follower, run_id: str) -> None:
        self._follower, self._client, self._id = follower, follower.viewer.client, run_id
        self._children: dict[str, _Run] = {}
        self._size = 0
        self._omission = ""
        self.reading = follower.start(self._read_if_retained)

    def parts(self) -> Iterator[Part]:
        if self._omission:
            yield omitted(self._id, self._omission)

    async def _read(self) -> None:
        raise NotImplementedError

    async def _read_if_retained(self) -> None:
        try:
            await self._read()
        except NotFoundError:
            self._omission = "This output has expired."

    def _admit(self, size: int) -> bool:
        self._size += size
        self._follower.size += size
        if self._follower.size > MAX_ANSWER_CHARS:
            self._omission = "The answer is too long."
        return not self._omission

    def _clear(self) -> None:
        for child in self._children.values():
            child.reading.cancel()
            child._clear()
        self._follower.size -= self._size
        self._children, self._size, self._omission = {}, 0, ""


class _Task(_Run):
    def __init__(self, follower: Follower, task_id: str) -> None:
        super().__init__(follower, task_id)
        self._fold = Fold(task_id)
        self._last: OutputChunk | None = None
        self._is_final = follower.mode == "remains"
        self._is_stopped = False

    def parts(self) -> Iterator[Part]:
        yield from self._fold.parts(is_final=self._is_final, is_stopped=self._is_stopped)
        yield from super().parts()

    async def _read(self) -> None:
        tasks, mode = self._client.tasks, self._follower.mode
        task = await tasks.get(self._id, omit_payload=True, omit_large=True, timeout_ms=_OUTAGE_MS)
        if task.labels.get(CHAT_LABEL) != self._follower.viewer.conversation:
            return
        if mode == "live":
            await self._take_all(tasks.stream(self._id, timeout_ms=_OUTAGE_MS))
            return
        self._is_final |= task.finished
        self._is_stopped = task.state is TaskState.CANCELLED
        await self._take_all(stored_output(self._client._core, self._id))
        if mode == "remains" and task.state is not TaskState.COMPLETED:
            with suppress(TimeoutError):
                async with asyncio.timeout(None if task.finished else _LINGER_S):
                    await self._take_all(tasks.stream(self._id, after=self._last))

    async def _take_all(self, events: AsyncGenerator[OutputEvent]) -> None:
        follower = self._follower
        async with aclosing(events):
            async for event in events:
                await follower.wanted.wait()
                if isinstance(event, OutputChunk):
                    self._last = event
                    await self._take(event.value)
                elif isinstance(event, OutputReset):
                    self._clear()
                    self._fold, self._last = Fold(self._id), None
                elif isinstance(event, OutputGap) and event.missing:
                    self._fold.add(omitted(self._id, "Some output was not stored."))
                if follower.mode == "live":
                    follower.changed.set()

    async def _take(self, chunk: Any) -> None:
        if isinstance(chunk, str | bytes):
            size = len(chunk)
        else:
            text = well_formed(to_json(chunk))
            chunk, size = json.loads(text), len(text) + _DATA_CHARS
        if not self._admit(size):
            return
        match isinstance(chunk, dict) and chunk.get(MARKER), chunk:
            case "child", {"signal": str(signal)} if self._admit(_RUN_CHARS):
                kind, _, run_id = signal.partition(":")
                child = (_Task if kind == "$task" else _Workflow)(self._follower, run_id)
                self._children[run_id] = child
                self._fold.add(child)
            case "approval", {"signal": str(signal), "entry": int(number)}:
                await self._take_request(signal, number)
            case _:
                self._fold.take(chunk)

    async def _take_request(self, signal: str, number: int) -> None:
        entries = await self._client.journal.read(self._id, after=number - 1, limit=1)
        if not entries or entries[0].signal != signal:  # an operator has discarded it
            return
        data = entries[0].outcome
        name = signal.split(":", 2)[2]
        is_listed = name in self._follower.viewer.approvals or name.startswith(BROWSER)
        if not is_listed or json.loads(entries[0].detail)["roles"] or data.startswith(BYTES_MARK):
            self._fold.ask_staff(signal)
        elif self._admit(len(data)):
            is_live = self._follower.mode == "live"
            is_pending = not is_live and await self._is_pending(signal)
            self._fold.ask_user(signal, json.loads(data or b"null"), is_pending=is_pending)
            if is_live:
                self._follower.start(partial(self._await_suspension, signal))

    async def _is_pending(self, signal: str) -> bool:
        pending = await self._client.tasks.approvals(self._id)
        return any(signal == f"{APPROVAL_SIGNAL}{one.request_id}:{one.name}" for one in pending)

    async def _await_suspension(self, signal: str) -> None:
        """Until the task suspends, its other branches may add output or ask too."""
        pause_s = _POLL_S[0]
        while await self._is_pending(signal):
            task = await self._client.tasks.get(self._id, omit_payload=True, omit_large=True)
            if task.state is TaskState.SUSPENDED:
                self._follower.needs_user = True
                self._follower.changed.set()
            await asyncio.sleep(pause_s)
            pause_s = min(2 * pause_s, _POLL_S[1])


class _Workflow(_Run):
    """Its tasks appear in the order of their creation, followed by its child workflows."""

    _has_unlisted = False

    def parts(self) -> Iterator[Part]:
        names = sorted(self._children, key=lambda name: (len(name), name))
        found = [part for name in names for part in self._children[name].parts()]
        if found and self._has_unlisted:
            why = f"Only the last {_LISTED_TASKS} tasks of a map or loop are included."
            yield omitted(f"{self._id}-tasks", why)
        yield from found
        yield from super().parts()

    async def _read(self) -> None:
        workflows = self._client.workflows
        if self._follower.mode != "live":
            self._take(await workflows.get(self._id, omit_large=True))
            return
        changes = workflows.watch(self._id, interval_ms=50, omit_large=True, timeout_ms=_OUTAGE_MS)
        async with aclosing(changes):
            async for workflow in changes:
                self._take(workflow)

    def _take(self, workflow: Workflow) -> None:
        for node in workflow.nodes:
            self._has_unlisted |= (
                len(node.task_ids) == _LISTED_TASKS < max(node.total, node.iteration)
            )
            for name in filter(None, (*node.task_ids, node.workflow_id)):
                if name not in self._children and self._admit(_RUN_CHARS):
                    kind = _Workflow if name == node.workflow_id else _Task
                    self._children[name] = kind(self._follower, name)
