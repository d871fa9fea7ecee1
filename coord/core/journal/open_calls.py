"""The children and requests that are open at a fork point.

Their answers go only to the source, so a fork takes them along when it is created. This module
reads the keys that `agentnode.handler.child_calls` and `agentnode.handler.messages` write."""

from __future__ import annotations

import json
from dataclasses import field, replace
from typing import Final

from coord.common.journal_keys import (
    CANCELLED_NOTE,
    FAILED_NOTE,
    HINT_MARK,
    INHERITED,
    child_call_in,
)
from coord.common.records import dataclass
from coord.core.base.values import Value
from coord.core.journal.state import Entry, EntryState
from coord.core.tasks.family import TASK_SIGNAL, WORKFLOW_SIGNAL, child_in_signal
from coord.core.tasks.mail import FAILED_REPLY, REPLY
from coord.core.tasks.records import Task, serial_of
from coord.core.tasks.states import CANCELLED
from coord.core.tasks.tables import TaskTables

_STEP: Final = int(EntryState.STEP)
_TIMED_OUT: Final = int(EntryState.TIMED_OUT)
_MAX_ID_BYTES: Final = 100


@dataclass(slots=True)
class OpenCalls:
    """What a fork needs apart from the entries up to its fork point."""

    added: list[Entry] = field(default_factory=list)
    replies: set[str] = field(default_factory=set)  # signals to copy from the whole journal
    children: set[str] = field(default_factory=set)  # IDs of those that it shares with its source
    restarted: list[int] = field(default_factory=list)  # entries with tokens to replace
    unanswered: int = 0  # the entry of a request whose reply has yet to come


@dataclass(slots=True)
class _Child:
    ids: list[str]  # its own, and that of a hedged copy
    result: Entry | None = None
    is_cancelled: bool = False  # by its parent
    has_failed: bool = False
    is_read: bool = False  # its result precedes the fork point
    is_observed: bool = False  # or a failure, timeout or cancellation does


def open_calls(tasks: TaskTables, source: Task, entries: list[Entry], after: int) -> OpenCalls:
    """Return how a fork continues the calls that began within the first `after` entries."""
    found = OpenCalls()
    _add_requests(found, entries, after)
    starts, children = _children(entries, after)
    if source.state is CANCELLED:
        _mark_cancelled(children, entries, source.mod_revision)
    signals = {entry.signal for entry in entries}
    for number, entry in enumerate(entries[:after], 1):
        is_draw = entry.key.startswith("child ") and HINT_MARK in entry.key
        token = _id_in(entry.outcome) if is_draw and not child_call_in(entry.key)[0] else ""
        if not token:
            continue
        started_at = starts.get(token, 0)
        child = children[_id_in(entries[started_at - 1].outcome)] if started_at else None
        if child is None or not _inherit(found, tasks, source.queue[0], child):
            found.restarted.append(number)
            continue
        found.children.update(child.ids)
        if started_at > after:
            found.added.append(replace(entries[started_at - 1]))
        name = (TASK_SIGNAL if serial_of(child.ids[0]) else WORKFLOW_SIGNAL) + child.ids[0]
        if name not in signals:  # it ended after its parent
            signal = Entry(name, int(EntryState.SIGNAL), b"", 0, 0, "", entry.wall_ms, name)
            found.added.append(signal)
    return found


def _id_in(outcome: Value) -> str:
    """Return the token or ID that an outcome holds as a JSON string, or ""."""
    if not isinstance(outcome, bytes) or len(outcome) > _MAX_ID_BYTES or outcome[:1] != b'"':
        return ""
    return outcome[1:-1].decode() if outcome[1:-1].replace(b"-", b"").isalnum() else ""


def _children(entries: list[Entry], after: int) -> tuple[dict[str, int], dict[str, _Child]]:
    """Return the entries that started children, by token, and the children by ID."""
    starts: dict[str, int] = {}
    children: dict[str, _Child] = {}
    for number, entry in enumerate(entries, 1):
        name, what = child_call_in(entry.key)
        if not name:
            continue
        is_plain = HINT_MARK not in entry.key
        other = _id_in(entry.outcome) if is_plain else ""
        if what == "start" and other:
            starts[name] = number
            children.setdefault(other, _Child([other]))
            continue
        child = children.setdefault(name, _Child([name]))
        if what == "hedge" and other:
            child.ids.append(other)
        elif what == "result" or (what == "outcome" and is_plain and entry.outcome != b"null"):
            child.result = child.result or entry
            child.is_read |= number <= after
        child.is_cancelled |= what == "cancel" or CANCELLED_NOTE in entry.key
        child.has_failed |= what == "outcome" and FAILED_NOTE in entry.key
        has_ended = entry.state == _TIMED_OUT or CANCELLED_NOTE in entry.key
        child.is_observed |= number <= after and (has_ended or what in {"outcome", "cancel"})
    return starts, children


def _mark_cancelled(children: dict[str, _Child], entries: list[Entry], since: int) -> None:
    """Mark the children that ended after the revision at which their parent was cancelled."""
    for entry in entries:
        child = children.get(child_in_signal(entry.signal))
        revision = entry.key.rpartition("@")[2]  # ends the ID of such a signal
        if (
            child is not None
            and revision.isascii()
            and revision.isdigit()
            and int(revision) > since
        ):
            child.is_cancelled = True


def _inherit(found: OpenCalls, tasks: TaskTables, namespace: str, child: _Child) -> bool:
    """Add the result of a child if it has one. Return False if the fork must start its own child,
    because this one was cancelled after the fork point, or has failed and was purged."""
    if child.is_read:
        return True
    if child.result is not None:
        found.added.append(replace(child.result, key=f"child {child.ids[0]}{INHERITED}"))
        return True
    if child.is_observed:
        return True
    copies = [tasks.tasks.get(serial_of(one)) for one in child.ids]
    states = {one.state for one in copies if one is not None and one.queue[0] == namespace}
    if states:
        return states != {CANCELLED}
    if serial_of(child.ids[0]):
        return not (child.is_cancelled or child.has_failed)
    return not child.is_cancelled


def _add_requests(found: OpenCalls, entries: list[Entry], after: int) -> None:
    ended = {entry.signal for entry in entries}
    for entry in entries:
        if entry.state == _TIMED_OUT or CANCELLED_NOTE in entry.key:
            ended.add(entry.key.partition(" ")[0])
    for number, entry in enumerate(entries[:after], 1):
        is_send = entry.state == _STEP and entry.detail.startswith('{"offset"')
        if is_send and (request := json.loads(entry.detail).get("request_id")):
            names = {f"{REPLY}{request}", f"{FAILED_REPLY}{request}"}
            found.replies |= names
            if names.isdisjoint(ended):
                found.unanswered = found.unanswered or number
