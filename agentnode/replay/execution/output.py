"""Durable output: the chunks that a handler emits, kept in its task's journal.

The *transcript* is the list of a task's chunks. It is stored in *segments*, which are journal
entries that replace everything from a chunk number on (see coord.v1.StoredOutput). Chunks travel to
readers through memory as usual, so a segment is needed only now and then, and with each step that
has emitted something.

A restarted handler first *confirms* the stored transcript: a replayed step confirms the chunks that
it emitted, and an emit confirms an equal chunk. Readers notice nothing of that. The first new chunk
*cuts* the transcript, which drops what has not been confirmed. From then on the run only appends,
so a fencing token and a number identify a chunk together with everything before it.

`ctx.restart` makes the transcript final: later runs neither confirm nor cut that part.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import math
import threading
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

from agentnode.base.held import LOST_REASONS, HeldTask
from agentnode.base.outcome import Done, Failed, Outcome, Restarted, from_exception, give_up_locks
from agentnode.base.ports import (
    ClaimedTask,
    JournalEntry,
    JournalResult,
    JournalState,
    JournalWrite,
)
from agentnode.base.services import ContextServices
from agentnode.base.spending import knows_its_step
from agentnode.errors import PermanentError
from agentnode.replay.execution.scope import Scope, current_step
from agentnode.replay.journal.marks import digest
from agentnode.replay.journal.slots import Slot
from agentnode.replay.journal.store import insist
from coord.client.serializer.surrogates import well_formed
from coord.client.tasks.emitted import CHUNK_BYTES, KEPT_BYTES, Encoded, encode
from coord.common import clock
from coord.common.journal_keys import ASIDE_KEY, HINT_MARK, OBSERVED_HINT, OUTPUT_KEY
from coord.pb import output_pb2 as pb

MAX_OUTPUT_BYTES: Final = 8 * 1024 * 1024
CHAT_LABEL: Final = "coord_chat"
# Shows a chat that the task's result has sent messages, of which the journal has no other trace.
COMMIT_KEY: Final = f"{ASIDE_KEY}result: commit 0{HINT_MARK}{OBSERVED_HINT}"
_RESTART_KEY: Final = f"{OUTPUT_KEY}restart"
_SEGMENT_BYTES: Final = 256 * 1024
_UNSTORED_BYTES: Final = KEPT_BYTES // 2  # so the worker can resend the rest to a new leader
_ID_BYTES: Final = 4
_FIRST_PAUSE_S: Final = 2.0
_PAUSE_SHARE: Final = 0.25  # of the run so far: a run of a day pauses fewer than 50 times


class _Chunk(NamedTuple):
    """`id` stays the same when a cut moves the chunk."""

    id: int
    content: Encoded


def is_output(entry: JournalEntry) -> bool:
    """Return whether a journal entry is a segment."""
    return entry.state is JournalState.STEP and entry.stored_key.startswith(OUTPUT_KEY)


def is_in_chat(task: ClaimedTask) -> bool:
    """Return whether a task is a chat turn or a descendant of one, whose output is durable."""
    return bool(task.labels.get(CHAT_LABEL))


def _name_of(slot: Slot) -> str:
    return digest(f"{slot.address.kind} {slot.key}", 16)


class DurableOutput:
    """The transcript during one run. It wraps the run's `JournalApi`, so that the chunks of a step
    are stored in the same request as its outcome.

    `emit`, `replay`, `enter` and `leave` work in any thread. `is_sequential` says whether the
    handler has a single branch; concurrent branches may confirm their chunks in any order."""

    def __init__(
        self, held: HeldTask, services: ContextServices, is_sequential: Callable[[], bool]
    ) -> None:
        self._held = held
        self._services = services
        self._is_sequential = is_sequential
        self._context = contextvars.copy_context()  # without the handler's branches and steps
        self._began_s = clock.now_s()
        self._lock = threading.Lock()
        self._is_closed = False
        # ---- what earlier runs have left
        self._of_step: dict[str, list[_Chunk]] = {}
        self._final = 0  # the number of chunks from before a restart
        self._stored: list[_Chunk] | None = []  # the rest of the transcript, until the cut
        self._confirmed = 0  # the length of its beginning that is confirmed
        self._loose: deque[_Chunk] = deque()  # its unconfirmed chunks that belong to no step
        self._stored_ids: set[int] = set()
        # ---- this run
        self._placed: set[int] = set()  # the IDs of its chunks
        self._size = self._length = self._last_id = 0
        self._running: dict[Scope, list[int]] = {}
        self._unannounced: list[tuple[int, Encoded]] = []  # until readers can see the cut
        self._cut_in = 0  # the segment with the cut, until it is stored
        # ---- writing
        self._draft = pb.StoredOutput()
        self._draft_size = 0
        self._must_write = False  # even if the draft is empty
        self._segments = 0
        self._unsent: deque[tuple[int, JournalWrite]] = deque()
        self._sending = asyncio.Lock()
        self._delay_s = math.inf  # after which the draft is to be stored
        self._timer: asyncio.TimerHandle | None = None
        self._background: set[asyncio.Task[None]] = set()

    async def load(self, segments: Iterable[JournalEntry]) -> None:
        """Read the segments that earlier runs have written."""
        transcript: list[_Chunk] = []
        by_id: dict[int, _Chunk] = {}
        final_token = 0
        for entry in segments:
            if entry.stored_key == _RESTART_KEY:
                final_token = entry.fencing_token
                continue
            segment = pb.StoredOutput.FromString(entry.outcome)
            self._segments, first = map(int, entry.stored_key.removeprefix(OUTPUT_KEY).split(";"))
            if entry.fencing_token <= final_token:
                self._final = first - 1 + len(segment.ids)
                continue
            del transcript[first - 1 - self._final :]
            for number, one in zip(segment.ids, segment.chunks, strict=True):
                by_id[number] = _Chunk(number, Encoded(one.data, one.format))
                transcript.append(by_id[number])
            for step in segment.steps:
                self._of_step[step.step] = [by_id[number] for number in step.ids]
            if len(entry.outcome) > _UNSTORED_BYTES // 8:
                await asyncio.sleep(0)
        in_steps = {one.id for chunks in self._of_step.values() for one in chunks}
        self._loose.extend(one for one in transcript if one.id not in in_steps)
        self._stored, self._stored_ids = transcript, {one.id for one in transcript}
        self._length, self._last_id = self._final + len(transcript), max(by_id, default=0)
        self._must_write = not self._segments  # it tells readers that the output is durable

    # ---- the handler

    def emit(self, value: Any) -> None:
        """Add a chunk. Raises what `encode` raises, and PermanentError at the size limit."""
        if isinstance(value, str) and is_in_chat(self._held.claim):
            value = well_formed(value)
        content = encode(value)
        with self._lock:
            if self._is_closed:
                return
            if self._size + len(content.data) + CHUNK_BYTES > MAX_OUTPUT_BYTES:
                raise PermanentError(
                    f"the task's durable output would exceed {MAX_OUTPUT_BYTES >> 20} MiB, with"
                    f" {CHUNK_BYTES} bytes for each chunk: emit fewer, larger chunks, store the"
                    " data with client.blobs.put, or remove durable_output"
                )
            if self._loose and self._loose[0].content == content:
                chunk = self._loose.popleft()
            else:
                self._last_id += 1
                chunk = _Chunk(self._last_id, content)
            self._place([chunk])

    def replay(self, slot: Slot) -> None:
        """Restore the chunks of a step or effect that does not run again."""
        if self._of_step:
            with self._lock:
                chunks = self._of_step.get(_name_of(slot), ())
                self._place([one for one in chunks if one.id not in self._placed])

    def enter(self, scope: Scope) -> None:
        """Start collecting the chunks of a step or effect."""
        with self._lock:
            self._running[scope] = []

    def leave(self, scope: Scope) -> None:
        """Have the chunks of a step or effect stored with its outcome."""
        with self._lock:
            ids, name = self._running.pop(scope), _name_of(scope.slot)
            if self._of_step.pop(name, None) or ids:  # an empty list replaces an earlier one
                self._draft.steps.add(step=name, ids=ids)
                self._grow(len(name) + _ID_BYTES * len(ids))

    def _place(self, chunks: Sequence[_Chunk]) -> None:
        """Confirm or append the chunks of one emit or one replayed step."""
        if not chunks or self._is_closed:
            return
        if self._stored is not None and not self._can_confirm(self._stored, chunks):
            self._cut(self._stored)
        ids = [one.id for one in chunks]
        self._placed.update(ids)
        self._size += sum([len(one.content.data) + CHUNK_BYTES for one in chunks])
        for collected in self._enclosing():
            collected.extend(ids)
        if self._stored is None:
            for one in chunks:
                self._append(one)
            return
        stored = self._stored
        while self._confirmed < len(stored) and stored[self._confirmed].id in self._placed:
            self._confirmed += 1

    def _can_confirm(self, stored: list[_Chunk], chunks: Sequence[_Chunk]) -> bool:
        if not all(one.id in self._stored_ids for one in chunks):
            return False
        return stored[self._confirmed].id == chunks[0].id or not self._is_sequential()

    def _enclosing(self) -> Iterable[list[int]]:
        """Return the ID lists of the steps that the caller is in. A thread that was started without
        the handler's context may work for any running step."""
        scope = current_step()
        if scope is None and not knows_its_step.get():
            return self._running.values()
        found = []
        while scope is not None:
            if scope in self._running:
                found.append(self._running[scope])
            scope = scope.outer
        return found

    def _cut(self, stored: list[_Chunk]) -> None:
        self._stored, self._length = None, self._final + self._confirmed
        self._loose.clear()
        self._cut_in = self._segments + 1
        self._must_write = self._must_write or self._confirmed < len(stored)
        for one in stored[self._confirmed :]:
            if one.id in self._placed:
                self._append(one)

    def _append(self, chunk: _Chunk) -> None:
        self._length += 1
        number, content = self._length, chunk.content
        self._draft.chunks.add(number=number, data=content.data, format=content.format)
        self._draft.ids.append(chunk.id)
        if self._cut_in:
            self._unannounced.append((number, content))
        else:
            self._services.output.emit(self._held.claim, content, number=number)
        self._grow(len(content.data) + CHUNK_BYTES)
        if self._cut_in > self._segments or self._draft_size >= _UNSTORED_BYTES:
            self._store_in(0)
        elif self._delay_s == math.inf:
            self._store_in(max(_FIRST_PAUSE_S, _PAUSE_SHARE * (clock.now_s() - self._began_s)))

    # ---- segments

    def _grow(self, size: int) -> None:
        self._draft_size += size
        if self._draft_size >= _SEGMENT_BYTES:
            self._seal()
            self._store_in(0)

    def _seal(self) -> None:
        """Turn the draft into a segment. That never changes, so its write can be repeated."""
        draft = self._draft
        if self._draft_size or self._must_write:
            self._segments += 1
            key = f"{OUTPUT_KEY}{self._segments};{self._length - len(draft.chunks) + 1}"
            item = JournalWrite(JournalState.STEP, key, draft.SerializeToString())
            self._unsent.append((self._segments, item))
            self._draft, self._draft_size, self._must_write = pb.StoredOutput(), 0, False

    def _store_in(self, delay_s: float) -> None:
        if delay_s < self._delay_s:
            self._delay_s = delay_s
            with contextlib.suppress(RuntimeError):  # the worker has ended
                self._services.loop.call_soon_threadsafe(self._arm, delay_s)

    def _arm(self, delay_s: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        if not self._is_closed:
            loop = asyncio.get_running_loop()
            self._timer = loop.call_later(delay_s, self._start, context=self._context)

    def _start(self) -> None:
        task = asyncio.create_task(self._store_quietly())
        self._background.add(task)
        task.add_done_callback(self._background.discard)

    async def _store_quietly(self) -> None:
        with contextlib.suppress(Exception):  # the next write of the run repeats it, and raises
            await self.store()

    async def store(self) -> None:
        """Return when everything emitted so far is stored. Raises what `insist` raises."""
        await insist(self._held, partial(self._send, ()))

    async def write(self, task: ClaimedTask, items: Sequence[JournalWrite]) -> list[JournalResult]:
        """Write entries, after the chunks of the steps that have ended."""
        if self._draft.steps or self._unsent:
            return await self._send(items)
        return list(await self._services.journal.write(task, items))

    async def read(self, task_id: str, **options: Any) -> list[JournalEntry]:
        """See `JournalApi.read`."""
        return await self._services.journal.read(task_id, **options)

    async def _send(self, items: Sequence[JournalWrite]) -> list[JournalResult]:
        write = partial(self._services.journal.write, self._held.claim)
        async with self._sending:
            with self._lock:
                self._seal()
                self._delay_s = math.inf
                segments = list(self._unsent)
            for number, segment in segments:
                riders = items if number == segments[-1][0] else ()
                (_, refusal), *results = await write([segment, *riders])
                if refusal is None:
                    self._stored_segment(number)
                elif not items or refusal.reason not in LOST_REASONS:
                    raise refusal  # but the end of an effect counts even without a lease
                if riders:
                    return results
        return list(await write(items)) if items else []

    def _stored_segment(self, number: int) -> None:
        with self._lock:
            self._unsent.popleft()
            if number == self._cut_in:
                for position, content in self._unannounced:
                    self._services.output.emit(self._held.claim, content, number=position)
                self._unannounced, self._cut_in = [], 0

    # ---- the end of the run

    async def commit(self) -> None:
        """Store the output of this run, and drop what it has not confirmed. Raises what `insist`
        raises."""
        with self._lock:
            if self._stored is not None:
                self._cut(self._stored)
        await self.store()

    async def finish(self, outcome: Outcome) -> Outcome:
        """Store the rest. A result counts only together with its output."""
        is_final = isinstance(outcome, Done | Restarted)
        if self._held.lost or not (is_final or isinstance(outcome, Failed)):
            return outcome
        with self._lock:
            self._is_closed = True
            if isinstance(outcome, Failed):
                self._draft.is_last = self._must_write = True
        try:
            if isinstance(outcome, Done) and outcome.commit and is_in_chat(self._held.claim):
                note = JournalWrite(JournalState.STEP, COMMIT_KEY, b"null")
                await insist(self._held, partial(self._send, [note]))
            await (self.commit() if is_final else self.store())
        except Exception as error:
            if is_final:
                give_up_locks(outcome.locks if isinstance(outcome, Done) else ())
                return from_exception(error, ())
        return outcome

    def close(self) -> None:
        """Ignore further chunks, and stop writing."""
        self._is_closed = True
        if self._timer is not None:
            self._timer.cancel()
        for task in self._background:
            task.cancel()
