"""Which of the adapters' threads an erasure covers, and which it has to leave and report."""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import field
from itertools import takewhile
from typing import Final
from urllib.parse import unquote

from coord.client.context import ClientContext
from coord.client.erasure.planning import Plan, Selection
from coord.client.erasure.traces import traces_of
from coord.client.keys.confinement import unconfined
from coord.client.kv import Kv, prefix_end
from coord.client.topics.topics import Topics
from coord.client.transport.errors import NotFoundError, PermissionDeniedError
from coord.common.records import dataclass
from coord.common.threads import UNKNOWN, Thread, Writers, terms_of, writers_in
from coord.pb.erasure_pb2 import Erasable

_UNCERTAIN: Final = "not all of its writers are known"
_TASK_ID: Final = re.compile(r"t([0-9]{1,18})").fullmatch
_SEPARATOR: Final = re.compile(r"[-_:./@ ]")


@dataclass(slots=True)
class Seen:
    """A thread that exists, or whose earlier versions do. `current` is its live record."""

    is_live: bool = False
    current: Writers | None = None
    earlier: set[Writers] = field(default_factory=set)
    traces: set[str] = field(default_factory=set)


class ThreadSearch:
    """A thread is erased if all of its writers are. Without a record of those, only a generated
    name proves whose it is. One that has a trace of a selected run, or whose name resembles the
    selection, is reported.

    After a scan, `left` has the threads that must stay, each with the reason, and `orphans` those
    that have a generated name, no record and no known run."""

    def __init__(self, core: ClientContext, selection: Selection, namespace: str) -> None:
        self._core, self._kv = core, Kv(core)
        self._named = tuple(selection.prefixes)
        has_terms = selection.labels or selection.everything
        self._terms = set(terms_of(namespace, selection.labels) if has_terms else ())
        # These outlast a scan, because the runs and conversations are removed meanwhile.
        self._names = set(selection.labels.values())
        self._runs: set[int] = set()
        self._traces: set[str] = set()
        self._traced: set[int] = set()  # the runs whose journals were read
        self._given = _serials(selection.names.get("runs", ()))
        (self._namespace,) = terms_of(namespace, {})
        self.left: dict[Thread, str] = {}
        self.orphans: list[Thread] = []

    async def prefixes(self, records: list[Erasable], plan: Plan, known: set[int]) -> list[str]:
        """Return the prefixes to erase. `known` has the serials of the namespace's runs."""
        threads = _collected(records)
        chats = [one.name for one in plan.records.get("topics", ()) if one.name.startswith("chat/")]
        self._names.update(one.rpartition("/")[2] for one in chats)
        self._runs.update(run.serial for run in plan.runs if not run.is_workflow)
        for seen in threads.values():  # a given run may be gone, but must be of this namespace
            if seen.current and self._namespace in seen.current.of_all:
                self._runs |= self._given.intersection(seen.current.runs)
        unrecorded = [one for one, seen in threads.items() if not (seen.current or seen.earlier)]
        orphans = [one for one in unrecorded if (run := one.generated_for()) and run not in known]
        for topic in chats if orphans else ():
            self._runs |= await self._turns_of(topic) - known
        self.orphans = [one for one in orphans if one.generated_for() not in self._runs]
        if any(
            seen.traces and _current_writers(one, seen).has_unknown for one, seen in threads.items()
        ):
            await self._read_traces()
        self.left, prefixes, enclosing = {}, [], _enclosing(threads)
        for thread, seen in threads.items():
            writers = _current_writers(thread, seen)
            if not self._concerns(thread, writers, seen):
                continue
            if why := self._why_it_stays(writers, plan.spared) if seen.is_live else "":
                self.left[thread] = why
            elif not enclosing.isdisjoint(thread.prefixes()) or await self._hides_keys(
                thread, seen
            ):
                self.left[thread] = "other keys begin with its prefix"
            else:
                prefixes += thread.prefixes()
        return prefixes

    async def _hides_keys(self, thread: Thread, seen: Seen) -> bool:
        """A deleted key without a record may only have looked like that of a thread. Then the live
        keys around it are an application's own."""
        if seen.is_live or seen.earlier or thread.generated_for():
            return False
        try:
            for prefix in thread.prefixes():
                with unconfined():  # an adapter may have any prefix
                    live = await self._kv.range(prefix, prefix_end(prefix), limit=1, keys_only=True)
                if live.kvs:
                    return True
        except PermissionDeniedError:
            return True
        return False

    async def _read_traces(self) -> None:
        for serial in sorted(self._runs - self._traced):
            self._traces |= await traces_of(self._core, serial)
            self._traced.add(serial)

    async def _turns_of(self, topic: str) -> set[int]:
        """A transcript still names the tasks that the history no longer has. Attachments are
        large, and newer than any thread without a record, so this stops at the first."""
        topics, offset, found = Topics(self._core), 0, []
        with suppress(NotFoundError):
            while True:
                heads = (await topics.read(topic, offset, omit_values=True)).messages
                turns = list(takewhile(lambda one: not one.key.startswith("file:"), heads))
                if not turns:
                    break
                page = await topics.read(topic, offset, limit=len(turns))
                for message in page.messages:
                    with suppress(ValueError, TypeError, KeyError):
                        found.append(str(json.loads(message.value)["task_id"]))
                offset = page.next_offset
        return _serials(found)

    def _concerns(self, thread: Thread, writers: Writers, seen: Seen) -> bool:
        if thread.prefixes()[-1].startswith(self._named):
            return False  # it is erased in any case
        for one in writers, *seen.earlier:
            has_labels = bool(self._terms) and self._terms.issubset(one.of_any)
            if has_labels or not self._runs.isdisjoint(one.runs):
                return True
        has_trace = not self._traces.isdisjoint(seen.traces)
        return writers.has_unknown and (has_trace or _is_named_after(thread, self._names))

    def _why_it_stays(self, writers: Writers, spared: set[int]) -> str:
        if writers.has_unknown:
            return _UNCERTAIN
        if not spared.isdisjoint(writers.runs):
            return "a run that stays has written to it"
        if self._terms and self._terms.issubset(writers.of_all):
            return ""
        if not self._runs.issuperset(writers.runs):
            return "runs outside the selection have written to it"
        return _UNCERTAIN if writers.is_cut else ""


def _collected(records: list[Erasable]) -> dict[Thread, Seen]:
    threads: dict[Thread, Seen] = defaultdict(Seen)
    for record in records:
        seen = threads[Thread(record.adapter, record.root, record.name)]
        writers = writers_in(record.writers)
        if record.trace:
            seen.traces.add(record.trace)
        if not record.earlier:
            seen.is_live, seen.current = True, writers or seen.current
        elif writers is not None:
            seen.earlier.add(writers)
    return threads


def _serials(task_ids: Iterable[str]) -> set[int]:
    return {int(found[1]) for one in task_ids if (found := _TASK_ID(one))}


def _enclosing(threads: Mapping[Thread, Seen]) -> set[str]:
    """Return the shorter prefixes that would cover a live thread. The key of an item is also the
    prefix of a namespace, and that of a session can be the start of another adapter's prefix."""
    return {
        prefix[: found.end()]
        for thread, seen in threads.items()
        if seen.is_live
        for prefix in thread.prefixes()
        for found in re.finditer("/", prefix[:-1])
    }


def _current_writers(thread: Thread, seen: Seen) -> Writers:
    """A deleted thread that had a record is described by the earlier versions of that."""
    missing = Writers() if seen.earlier and not seen.is_live else UNKNOWN
    serial, writers = thread.generated_for(), seen.current or missing
    if serial and writers.runs in ((), (serial,)):
        return writers._replace(runs=(serial,), has_unknown=False)
    return writers


def _is_named_after(thread: Thread, names: Collection[str]) -> bool:
    """Return whether a part of the thread's path is a name, or starts or ends with one."""
    for part in map(unquote, thread.name.split("/")):
        cuts = [found.start() for found in _SEPARATOR.finditer(part)]
        pieces = [part, *[part[:at] for at in cuts], *[part[at + 1 :] for at in cuts]]
        if any(one in names for one in pieces):
            return True
    return False
