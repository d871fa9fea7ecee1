"""Which records an erasure covers: those that it selects, and those that are linked to them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import field
from typing import Final

from coord.common.records import dataclass
from coord.pb.erasure_pb2 import Erasable

_EVENTS: Final = ("events", "dead_events")
_COSTS: Final = ("cost_totals", "cost_labels")

SOURCES: Final = ("declarations", "schedules", "agents", "mailboxes", "topics", *_EVENTS)
"""These start runs, so they are removed first."""
LEFTOVERS: Final = ("cached_results", "idempotency_keys")
ATTACHED: Final = (
    *LEFTOVERS,
    *("group_members", "requests", "cached_replies", "boards", "blobs", "uploads", "key_prefixes"),
)
RUNS: Final = ("history", "workflows", "tasks")
BY_PREFIX: Final = ("cached_replies", "blobs", "key_prefixes")
CONTAINERS: Final = ("queues", "definitions", "limits", "type_catalogs", *_COSTS)
OF_NAMESPACE: Final = ("sessions", "versions", "retired_releases", "history_exclusions")
"""These are removed last, because the cleanups of cancelled runs need their workers."""


@dataclass(frozen=True, slots=True)
class Selection:
    """What to erase. `names` lists "runs", "mailboxes", "boards" and "topics"."""

    labels: Mapping[str, str] = field(default_factory=dict)
    names: Mapping[str, Sequence[str]] = field(default_factory=dict)
    prefixes: Sequence[str] = ()
    everything: bool = False


@dataclass(slots=True)
class Plan:
    """`runs` is sorted, parents first. `blocked` and `enclosing` name runs outside the selection:
    running ones that still need selected runs, and others that may hold copies of their data.
    `spared` has the serials of those selected runs."""

    runs: list[Erasable] = field(default_factory=list)
    records: dict[str, list[Erasable]] = field(default_factory=dict)
    blocked: set[str] = field(default_factory=set)
    enclosing: set[str] = field(default_factory=set)
    spared: set[int] = field(default_factory=set)

    def keys(self) -> dict[str, set[str]]:
        """Return the keys of each kind that has any."""
        found: dict[str, set[str]] = defaultdict(set)
        for run in self.runs:
            found["workflows" if run.is_workflow else "tasks"].add(run.key)
        for kind, records in self.records.items():
            found[kind] = {one.key for one in records}
        return dict(found)


class Planner:
    """Collects the records of successive scans. It remembers what it has selected, so a record is
    still attributed after its owner was removed."""

    def __init__(self, selection: Selection) -> None:
        self._selection = selection
        self._runs: dict[int, Erasable] = {}
        self._records: dict[str, list[Erasable]] = defaultdict(list)
        self._workflows: dict[str, dict[int, Erasable]] = defaultdict(dict)  # by ID and serial
        self._workflow_ids: dict[int, str] = {}
        self._chosen: set[int] = set()
        # The runs that each given ID can mean. Only the first scan counts, because IDs are reused.
        self._named: dict[str, dict[int, str]] = defaultdict(dict)
        self._unresolved = set(selection.names.get("runs", ()))
        self._mailboxes = set(selection.names.get("mailboxes", ()))
        self._unknown: dict[int, list[tuple[str, str]]] = defaultdict(list)  # by source
        self.seen: set[int] = set()  # the serials of all runs, selected or not
        self.missing = {(kind, one) for kind, names in selection.names.items() for one in names}

    def add(self, kind: str, record: Erasable) -> None:
        """Take a record. Runs come last, and live ones after those of the history."""
        selection = self._selection
        if kind in RUNS:
            is_named = self._resolve(record)
            self.seen.add(record.serial)
        else:
            is_named = record.name in selection.names.get(kind, ())
            self.missing.discard((kind, record.name))
        record.matches |= selection.everything or is_named
        is_linked = record.parent or record.workflow_id or record.forked_from or record.mailbox
        if kind in LEFTOVERS and not (record.matches or record.differs):
            self._unknown[record.parent].append((kind, record.name))
        if kind == "mailboxes" and record.matches:
            self._mailboxes.add(record.name)
        if record.is_workflow:
            self._workflows[record.name][record.serial] = record
            self._workflow_ids[record.serial] = record.name
        self._unknown.pop(record.serial, None)
        if not (record.matches or is_linked or record.serial in self._runs):
            return
        if kind in RUNS:
            self._runs[record.serial] = record
        else:
            self._records[kind].append(record)

    def unattributed(self) -> dict[str, list[str]]:
        """After the first scan, return by kind the queue of each record whose run is unknown."""
        found: dict[str, list[str]] = defaultdict(list)
        for records in self._unknown.values():
            for kind, queue in records:
                found[kind].append(queue)
        return dict(found)

    def ambiguous(self) -> dict[str, list[str]]:
        """Return the given IDs that several runs have, each with their exact IDs, oldest first."""
        return {
            given: [runs[serial] for serial in sorted(runs)]
            for given, runs in self._named.items()
            if len(runs) > 1
        }

    def plan(self) -> Plan:
        """End a scan. A run is younger than those that it descends from, so one pass suffices."""
        plan = Plan()
        spared = plan.spared
        self._unresolved.clear()
        for serial, run in sorted(self._runs.items()):
            if not self._covers(run):
                continue
            self._chosen.add(serial)
            parent = self._parent(run)
            is_inside = parent and parent not in self._chosen and not self._selection.everything
            if is_inside:
                name = self._workflow_ids.get(parent, f"t{parent}")
                (plan.blocked if run.needed else plan.enclosing).add(name)
            if run.needed and (is_inside or parent in spared):
                spared.add(serial)
            else:
                plan.runs.append(run)
        for kind, records in self._records.items():
            if covered := [one for one in records if self._covers(one)]:
                plan.records[kind] = covered
        self._records.clear()
        return plan

    def removed(self, plan: Plan) -> None:
        """Note that the runs of a plan are gone."""
        for run in plan.runs:
            del self._runs[run.serial]

    def _resolve(self, run: Erasable) -> bool:
        """Return whether the selection names a run, as ID or as ID@REVISION."""
        exact = f"{run.name}@{run.serial}"
        matching = self._unresolved & {run.name, exact}
        for given in matching:
            self._named[given][run.serial] = exact
            self.missing.discard(("runs", given))
        return bool(matching)

    def _covers(self, record: Erasable) -> bool:
        if (
            record.matches
            or {record.serial, self._parent(record), self._source(record)} & self._chosen
        ):
            return True
        if record.differs:  # an earlier instance of the agent has served another person
            return record.mailbox in self._selection.names.get("mailboxes", ())
        return record.mailbox in self._mailboxes

    def _parent(self, record: Erasable) -> int:
        workflow = None if record.parent else self._workflow(record.workflow_id, record.serial)
        if workflow is None:
            return record.parent
        return 0 if 0 < workflow.recorded < record.serial - 1 else workflow.serial

    def _source(self, record: Erasable) -> int:
        if record.is_workflow:
            source = self._workflow(record.forked_from, record.serial)
            return source.serial if source and source.differs == record.differs else 0
        letter, digits = record.forked_from[:1], record.forked_from[1:]
        return int(digits) if letter == "t" and digits.isdecimal() else 0

    def _workflow(self, workflow_id: str, before: int) -> Erasable | None:
        """IDs can be reused, so a link means the latest workflow that had the ID by then."""
        known = self._workflows.get(workflow_id, {})
        return known.get(max([one for one in known if not 0 < before <= one], default=0))
