"""Compares a cluster with the ledger that `round_trip_app.py` writes outside it.

Every value that the application stores begins with a *mark*, such as `<deposit NAME RANDOM>`. The
ledger says when each mark was sent and acknowledged, and when each lock was entered and left."""

from __future__ import annotations

import asyncio
import json
import math
import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from coord.client import Client, TaskState

_MARK = re.compile(rb"<[a-z]+ [0-9a-f]{12} [0-9a-f]{8}>")


class Entry(NamedTuple):
    event: str
    subject: str  # a mark, or the name of a lock
    unix_ms: int
    detail: Any = None


class Ledger:
    """`counts` has the number of acknowledged marks of each kind, as of the last `read`."""

    def __init__(self, file: Path) -> None:
        self._file, self._offset = file, 0
        self._entries: list[Entry] = []
        self._acknowledged: set[str] = set()
        self.counts: Counter[str] = Counter()

    def read(self) -> list[Entry]:
        with self._file.open("rb") as file:
            file.seek(self._offset)
            lines = file.read().split(b"\n")[:-1]
        for line in lines:
            self._offset += len(line) + 1
            self._entries.append(entry := Entry(*json.loads(line)))
            if entry.event == "acknowledged" and entry.subject not in self._acknowledged:
                self._acknowledged.add(entry.subject)  # each replay acknowledges it again
                self.counts[entry.subject[1:].split()[0]] += 1
        return self._entries


async def stored_marks(client: Client) -> set[str]:
    """Return the marks in the cluster's keys, tasks and journals."""
    values = [one.value for one in await client.kv.get_prefix("writes/")]
    tasks = await client.tasks.list("upgraded")
    values += [value for task in tasks for value in (task.spec.payload, task.result)]
    unfinished = [task.task_id for task in tasks if task.state is not TaskState.COMPLETED]
    for at in range(0, len(unfinished), 50):
        journals = await asyncio.gather(*map(client.journal.read, unfinished[at : at + 50]))
        values += [entry.outcome for journal in journals for entry in journal]
    return {mark.decode() for value in values for mark in _MARK.findall(value)}


def differences(entries: list[Entry], marks: set[str], moment_ms: float = math.inf) -> list[str]:
    """Return what a state of this moment lacks, and what it cannot have. A write that was under way
    at that moment may be there or not."""
    due = {e.subject for e in entries if e.event == "acknowledged" and e.unix_ms < moment_ms}
    possible = {e.subject for e in entries if e.event == "sent" and e.unix_ms <= moment_ms}
    return [f"lost: {mark}" for mark in sorted(due - marks)] + [
        f"not yet sent: {mark}" for mark in sorted(marks - possible)
    ]


def violations(entries: list[Entry]) -> Iterator[str]:
    """Yield what went wrong outside the cluster, once all work has finished."""
    sent = [one.subject for one in entries if one.event == "sent"]
    for action, count in Counter(mark[1:].rpartition(" ")[0] for mark in sent).items():
        if count > 1:
            yield f"repeated: {action}"
    acknowledged = {one.subject for one in entries if one.event == "acknowledged"}
    yield from (f"never acknowledged: {mark}" for mark in sent if mark not in acknowledged)
    last: dict[str, Entry] = {}
    for entry in entries:
        if entry.event == "entered" and (previous := last.get(entry.subject)):
            if previous.event != "left":
                yield f"two holders: {entry.subject}"
            elif entry.detail <= previous.detail:
                yield f"fencing token did not grow: {entry.subject}"
        if entry.event in {"entered", "left"}:
            last[entry.subject] = entry
