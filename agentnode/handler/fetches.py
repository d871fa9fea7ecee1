"""The deliveries that a handler fetches through `ctx.client`, outside a step.

Durable calls after a fetch belong to its messages. A restarted handler that fetched other messages
would apply those outcomes to them, so the deliveries are recorded before the next durable call and
returned again on replay. A handler that makes no such call records nothing."""

from __future__ import annotations

import asyncio
import copy
import io
import json
import threading
from collections import defaultdict
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import asdict, field
from typing import Final

from agentnode.base.ports import JournalEntry, JournalState, JournalWrite
from agentnode.errors import ReplayError, TaskCancelledError
from agentnode.replay.execution.run import Run
from agentnode.replay.execution.scope import current_step
from agentnode.replay.journal.call import Kind
from agentnode.replay.journal.store import Written
from coord.client import Delivery
from coord.client.durations import Duration
from coord.client.topics.convert import ack_of
from coord.client.topics.deliveries import Deliveries, Source
from coord.client.topics.topics import Topics
from coord.common.journal_keys import FETCH
from coord.common.records import dataclass
from coord.pb import topic_pb2 as pb

# What one turn records at most. The cluster does not count it toward the journal's usual limits.
_MAX_ENTRIES: Final = 19_000
_MAX_BYTES: Final = 512 * 2**20
_STOPPED: Final = f"later fetches are not recorded{FETCH}"
_TRAILER: Final = b'["", ""]'  # part of the stored format; only the former default rules read it


def topics_of(run: Run, topics: Topics) -> Topics:
    """Return a view of the worker's `client.topics` whose fetches this run replays."""
    view = copy.copy(topics)
    view._deliveries = _ReplayedDeliveries(run, topics._deliveries)
    return view


@dataclass(slots=True)
class _Progress:
    """What one run has fetched from one subscription."""

    entries: int = 0  # that were replayed or written
    replaces: bool = False  # the next entry takes the place of the last one
    unrecorded: list[list[Delivery]] = field(default_factory=list)
    unsettled: set[int] = field(default_factory=set)  # offsets in `unrecorded`
    replayed: set[tuple[int, int]] = field(default_factory=set)  # unsettled offsets and tokens
    owed: set[int] = field(default_factory=set)  # offsets whose replayed delivery had expired


class _ReplayedDeliveries(Deliveries):
    def __init__(self, run: Run, shared: Deliveries) -> None:
        vars(self).update(vars(shared))
        self._run = run
        self._progress: dict[Source, _Progress] = defaultdict(_Progress)
        self._entries = self._bytes = 0  # that were replayed or written
        self._has_stopped = False

    async def fetch(
        self,
        source: Source,
        max_messages: int,
        wait_ms: int | None,
        done: Iterable[Delivery],
        timeout_ms: Duration | None,
    ) -> list[Delivery]:
        if current_step() is not None:
            return await super().fetch(source, max_messages, wait_ms, done, timeout_ms)
        progress, done = self._progress[source], list(done)
        replayed = self._replay(source, progress)
        if replayed is not None or progress.replayed:
            await self.report([(one, ack_of(one)) for one in done], timeout_ms)
            done = []
        if replayed is not None:
            return replayed
        progress.unsettled -= {one.offset for one in done}
        while True:
            found = await super().fetch(source, max_messages, wait_ms, done, timeout_ms)
            finished, done = [one for one in found if one.offset in progress.owed], []
            await self.report([(one, ack_of(one)) for one in finished], timeout_ms)
            found = [one for one in found if one.offset not in progress.owed]
            if found or not finished:
                break
        if not self._has_stopped:
            self._remember(progress, found)
        return found

    async def report(
        self, outcomes: Iterable[tuple[Delivery, pb.Ack]], timeout_ms: Duration | None
    ) -> list[Delivery]:
        """A replayed delivery is not reported as stale, because an earlier run may have settled
        it. If its acknowledgement comes too late, this run skips the message when it returns."""
        outcomes = list(outcomes)
        stale = await super().report(outcomes, timeout_ms)
        for one, ack in outcomes:
            progress = self._progress[Source(one.topic, one.subscription)]
            if (one.offset, one.token) in progress.replayed and one in stale:
                stale.remove(one)
                if ack.kind == pb.ACK_KIND_ACK:
                    progress.owed.add(one.offset)
            if ack.kind != pb.ACK_KIND_EXTEND:  # only the first outcome counts
                progress.unsettled.discard(one.offset)
                progress.replayed.discard((one.offset, one.token))
        return stale

    def _replay(self, source: Source, progress: _Progress) -> list[Delivery] | None:
        """Return the next recorded fetch. If an earlier attempt's last one found nothing, it is
        made again, because a retry could otherwise never succeed."""
        while (entry := self._next_entry(source, progress)) is not None:
            progress.entries += 1
            self._count(entry.outcome)
            if found := _decode(entry.outcome)[1]:
                progress.replayed.update((one.offset, one.token) for one in found)
                return found
            following = self._next_entry(source, progress)
            if following is None and entry.attempt != self._run.held.claim.attempt:
                progress.replaces = True
            elif following is None or not _decode(following.outcome)[0]:
                return []
        self._check_stop()
        return None

    def _count(self, outcome: bytes) -> None:
        self._entries, self._bytes = self._entries + 1, self._bytes + len(outcome)

    def _check_stop(self) -> None:
        """Refuse to apply outcomes that followed unrecorded fetches to other messages."""
        history = self._run.history
        stop = history.outcomes.get((Kind.STEP, _STOPPED))
        if stop is None or self._has_stopped:
            return
        if history.last_success > stop.position:
            self._run.break_with(
                ReplayError(
                    "the handler cannot resume, because it fetched more messages than a task can"
                    " record: call ctx.restart regularly, or use @agent.subscribe"
                )
            )
        self._has_stopped = True

    def _next_entry(self, source: Source, progress: _Progress) -> JournalEntry | None:
        recorded = self._run.history.outcomes.get((Kind.STEP, _key(source, progress.entries + 1)))
        return None if recorded is None else recorded.entry

    def _remember(self, progress: _Progress, found: list[Delivery]) -> None:
        """Keep the latest fetch, and the earlier ones that the handler still holds."""
        offsets = {one.offset for one in found}
        held = progress.unsettled - offsets
        kept = [batch for batch in progress.unrecorded if any(one.offset in held for one in batch)]
        progress.unrecorded, progress.unsettled = [*kept, list(found)], held | offsets
        self._run.before_call = self._record

    def _record(self) -> None:
        """Write the unrecorded fetches ahead of the call that is starting."""
        run = self._run
        if threading.get_ident() != run.services.loop_thread:  # a thread's writes are not ordered
            asyncio.run_coroutine_threadsafe(self._write(), run.services.loop).result()
            return
        for item in self._take_entries():
            run.journal.submit([item], self._written)

    async def _write(self) -> None:
        for item in self._take_entries():
            await self._run.journal.write(item)

    def _written(self, result: Written | Exception) -> None:
        if not isinstance(result, Written | TaskCancelledError) and self._run.is_recording:
            with suppress(ReplayError):
                self._run.break_with(ReplayError(f"a fetch could not be recorded: {result}"))

    def _take_entries(self) -> list[JournalWrite]:
        self._run.before_call, items = None, []
        for source, progress in self._progress.items():
            for found in progress.unrecorded:
                outcome = _encode(progress.replaces, found)
                progress.entries, progress.replaces = progress.entries + 1, False
                key = _key(source, progress.entries)
                items.append(JournalWrite(JournalState.STEP, key, outcome))
                self._count(outcome)
            progress.unrecorded, progress.unsettled = [], set()
        if self._entries > _MAX_ENTRIES or self._bytes > _MAX_BYTES:
            self._has_stopped = True
            return [JournalWrite(JournalState.STEP, _STOPPED, b"null")]
        return items


def _key(source: Source, number: int) -> str:
    """The hint tells the entry from a step, which an operator's rerun would discard."""
    return f"fetch {number} from {source.topic} for {source.subscription}{FETCH}"


def _encode(replaces: bool, deliveries: list[Delivery]) -> bytes:
    """Return a line of JSON with the length in place of each value, followed by the values."""
    rows = [{**asdict(one), "value": len(one.value)} for one in deliveries]
    values = [one.value for one in deliveries]
    return b"".join([b"\0", json.dumps([replaces, rows]).encode(), b"\n", *values, _TRAILER])


def _decode(outcome: bytes) -> tuple[bool, list[Delivery]]:
    data = io.BytesIO(outcome)
    replaces, rows = json.loads(data.readline()[1:])
    found = [Delivery(**{**row, "value": data.read(row["value"])}) for row in rows]
    return replaces, found
