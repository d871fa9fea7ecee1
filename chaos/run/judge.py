"""The judgement of a run: a verdict for each workload, for each promise that no workload covers,
and for all together."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any

from chaos.checkers import CHECKERS
from chaos.checkers.result import CheckBounds, CheckResult
from chaos.histories.availability import Availability, availability, availability_within
from chaos.histories.history import NEMESIS, HistoryEvent, of_workload
from chaos.histories.verdicts import Verdict, worst
from chaos.nemeses.disks import Damage, FailingSyncs
from chaos.nemeses.network import HalfOpen
from chaos.run.application import CommandResult
from chaos.run.application_checks import application_checks
from chaos.run.faults import Fault
from chaos.run.runner import DeployedRecord, RunRecord
from chaos.run.schedule import replaces_members
from chaos.run.services import ACCOMPANIED
from chaos.run.settle import WRITE_WITHIN_S
from chaos.run.throughput import throughput_shares
from chaos.testbed.commands import with_last_line
from chaos.workloads import WORKLOADS

GOES_ON_WITHIN_MS = 6_000  # time for elections, and for clients to find the new leader
NOT_UNAVAILABLE_MS = 250  # a shorter gap does not count, because probes are 40 ms apart


@dataclass(frozen=True, slots=True)
class FaultEffect:
    """The effect of a fault.

    `unavailable_ms` is the longest gap without a successful write between the beginning of the
    fault and that of the next one. It is 0 if no gap was long enough to count. `throughput_share`
    is the throughput during the fault relative to that without faults, if both are known.
    """

    fault: Fault
    unavailable_ms: int
    throughput_share: float | None


@dataclass(frozen=True, slots=True)
class AvailabilityUnder:
    """The availability while a fault hit a majority, and during the rest of the time.

    Each share is that of the windows with writes; None means that there was no such time. A fault
    whose victims are unknown counts as one that hit a majority.
    """

    majority_hit: float | None
    majority_hit_ms: int
    spared: float | None
    spared_ms: int


@dataclass(frozen=True, slots=True)
class Judgement:
    """The judgement of a run. `workloads` and `promises` are by name. `counts` has ops, ok, fail
    and info by workload. `untested` names the promises that this run's faults did not put to the
    test."""

    valid: Verdict
    workloads: Mapping[str, CheckResult]
    promises: Mapping[str, CheckResult]
    counts: Mapping[str, Mapping[str, int]]
    effects: tuple[FaultEffect, ...]
    availability: Availability
    under: AvailabilityUnder
    untested: frozenset[str] = frozenset()

    @property
    def checked(self) -> dict[str, CheckResult]:
        """The promises that were put to the test."""
        return {name: one for name, one in self.promises.items() if name not in self.untested}


def judge(record: RunRecord, max_seconds: float = 60.0) -> Judgement:
    """Run every checker, for at most `max_seconds` for each workload."""
    workloads: dict[str, CheckResult] = {}
    counts: dict[str, dict[str, int]] = {}
    for name in record.options.workloads:
        events = of_workload(record.events, name)
        checker = CHECKERS[WORKLOADS[name].checker]
        workloads[name] = checker(events, CheckBounds(max_seconds))
        counts[name] = count(events)
    promises = _of_deployed(record, record.deployed) if record.deployed else _of_local(record)
    untested = frozenset(
        name for name in _untested(record) if name in promises and promises[name].valid is True
    )
    if record.application is not None:
        tested = {name: one for name, one in promises.items() if name not in untested}
        promises = application_checks(record, record.application) | tested
    available = availability(record.probe.success_ns, *record.load_ns)
    if record.options.min_available:
        promises["available"] = _in_time(record, _available(record, available))
    return Judgement(
        valid=worst(result.valid for result in (*workloads.values(), *promises.values())),
        workloads=workloads,
        promises=promises,
        counts=counts,
        effects=_effects(record),
        availability=available,
        under=_under(record),
        untested=untested,
    )


def _of_local(record: RunRecord) -> dict[str, CheckResult]:
    promises = {
        "write after heal": _in_time(record, _write_after_heal(record)),
        "equal states": _equal_states(record),
        "no call hung": _in_time(record, _no_call_hung(record)),
        "no node ended": _no_node_ended(record),
        "a spared majority goes on": _in_time(record, _majority_goes_on(record)),
        "no lease lost": _in_time(record, _no_lease_lost(record)),
        "faulty disks are noticed": _faulty_disks_noticed(record),
        "holders match": record.holders,
        "no valid call rejected": record.rejections,
    }
    if replaces_members(record.options.specs):
        promises["founders replaced"] = _in_time(record, _founders_replaced(record))
    return promises


def _of_deployed(record: RunRecord, deployed: DeployedRecord) -> dict[str, CheckResult]:
    """Return the promises that a client can check. It cannot know whether the operator has undone
    the faults, so a cluster that stays unavailable yields no verdict."""
    write = _write_after_heal(record)
    promises = {
        "load succeeded": _load_succeeded(record),
        "write after heal": replace(write, valid=write.valid or "unknown"),
        "no call hung": _in_time(record, _no_call_hung(record)),
    }
    if record.options.fault_command:
        promises["fault command"] = _fault_command(deployed.fault_command)
    return promises


def _load_succeeded(record: RunRecord) -> CheckResult:
    """Check that each workload got through during the load. The setup and the final reads alone
    would satisfy some checkers, even if the cluster was unreachable in between."""
    since_ns, until_ns = record.load_ns
    served = {
        one.workload for one in record.events if one.type == "ok" and since_ns <= one.t <= until_ns
    }
    lines = tuple(
        f"no call of workload {name} succeeded during the load: leave more time between faults"
        for name in record.options.workloads
        if name not in served
    )
    return CheckResult("unknown" if lines else True, lines)


def _fault_command(result: CommandResult | None) -> CheckResult:
    if result is None:
        return CheckResult("unknown", ("the run ended before --fault-command was started",))
    if result.exit_code == 0:
        return CheckResult(True)
    how = f"exited with code {result.exit_code}"
    if result.exit_code is None:
        how = "was stopped, because it did not exit within --drain"
    line = f"--fault-command {how}, so its fault may still be in effect"
    return CheckResult("unknown", (with_last_line(line, result.last_lines),))


def _untested(record: RunRecord) -> Iterator[str]:
    kinds = {part.partition(":")[0] for fault in record.faults for part in fault.name.split("+")}
    if not record.options.workloads:
        yield "no call hung"
    if not any(fault.majority_spared for fault in record.faults):
        yield "a spared majority goes on"
    if kinds != {HalfOpen.name} or "agents" not in record.options.workloads:
        yield "no lease lost"
    if not kinds & {FailingSyncs.name, Damage.name}:
        yield "faulty disks are noticed"
    if ACCOMPANIED.isdisjoint(record.options.workloads):
        yield from ("holders match", "no valid call rejected")


def count(events: list[HistoryEvent]) -> dict[str, int]:
    """Count the calls by outcome. Calls that are still open count as info."""
    kinds = Counter(event.type for event in events if event.process != NEMESIS)
    ended = kinds["ok"] + kinds["fail"] + kinds["info"]
    return {
        "ops": kinds["invoke"],
        "ok": kinds["ok"],
        "fail": kinds["fail"],
        "info": kinds["info"] + kinds["invoke"] - ended,
    }


def _effects(record: RunRecord) -> tuple[FaultEffect, ...]:
    ends = [*(fault.start_ns for fault in record.faults), record.load_ns[1]][1:]
    effects = []
    for fault, until, share in zip(record.faults, ends, throughput_shares(record), strict=True):
        gap_ms = record.probe.longest_gap_ms(fault.start_ns, until)
        unavailable_ms = round(gap_ms) if gap_ms > NOT_UNAVAILABLE_MS else 0
        effects.append(FaultEffect(fault, unavailable_ms, share))
    return tuple(effects)


def _under(record: RunRecord) -> AvailabilityUnder:
    since_ns, until_ns = record.load_ns
    hit = [(f.start_ns, f.end_ns) for f in record.faults if not f.majority_spared]
    inside = availability_within(record.probe.success_ns, since_ns, until_ns, hit)
    return AvailabilityUnder(*inside)


def _in_time(record: RunRecord, result: CheckResult) -> CheckResult:
    """Return the result of a promise about time, or "unknown" if the machine itself was late."""
    complaint = record.lateness.complaint
    if result.valid is not False or not complaint:
        return result
    return replace(result, valid="unknown", anomalies=(*result.anomalies, complaint))


def _write_after_heal(record: RunRecord) -> CheckResult:
    """Check that a write succeeds within a bound after the heal. This does not cover the time
    before."""
    took_ms = record.after.write_after_heal_ms
    if took_ms is None:
        return CheckResult(False, (f"no write succeeded within {WRITE_WITHIN_S:.0f} s",))
    return CheckResult(True, facts={"took_ms": round(took_ms)})


def _equal_states(record: RunRecord) -> CheckResult:
    """Check that all nodes have the same state at one index after the heal.

    This does not cover earlier indexes, nor whether the state is correct.
    """
    complaint = record.after.digest_complaint
    result = CheckResult(not complaint, (complaint,) if complaint else ())
    # without digests, the nodes were not level in time
    return result if record.after.digests else _in_time(record, result)


def _no_call_hung(record: RunRecord) -> CheckResult:
    """Check that every call ended, with any outcome, by its deadline plus a grace period."""
    lines = tuple(
        f"{call.workload}: {call.f} of process {call.process}, called at "
        f"{call.started_ns / 1e9:.2f} s, did not end by its deadline"
        for call in record.hung
    )
    return CheckResult(not lines, lines[:20])


def _no_lease_lost(record: RunRecord) -> CheckResult:
    """Check that no task went to a dead connection. Workers reconnect immediately after a half-open
    connection, so without other faults, they have no reason to lose a lease."""
    if {fault.name for fault in record.faults} != {HalfOpen.name}:
        return CheckResult(True)
    events = of_workload(record.events, "agents")
    lists = [event.value for event in events if (event.f, event.type) == ("list-tasks", "ok")]
    lost = [task["task"] for tasks in lists for task in tasks if task["lost_leases"]]
    lines = tuple(f"{name} lost a lease although every worker was reachable" for name in lost)
    return CheckResult(not lines, lines[:20])


def _majority_goes_on(record: RunRecord) -> CheckResult:
    """Check that writes succeed while a fault spares a majority, with gaps of a bounded length.

    The bound is longer if the cluster had not yet recovered from the previous fault. This does not
    cover faults whose victims are unknown, nor faults that are shorter than the bound.
    """
    lines, longest_ms, count = [], 0, 0
    healed_ns = record.load_ns[0]
    for fault in record.faults:
        if fault.majority_spared and fault.end_ns > fault.start_ns:
            gap_ms = round(record.probe.longest_gap_ms(fault.start_ns, fault.end_ns))
            longest_ms, count = max(longest_ms, gap_ms), count + 1
            if gap_ms > _may_take_ms(record, healed_ns, fault):
                told = f"during {fault.name} ({fault.words})"
                lines.append(f"no write succeeded for {gap_ms} ms {told}")
        healed_ns = fault.end_ns
    facts = {"faults": count, "longest_gap_ms": longest_ms}
    return CheckResult(not lines, tuple(lines), facts)


def _may_take_ms(record: RunRecord, healed_ns: int, fault: Fault) -> float:
    """Return the bound for a gap, which is longer if no write succeeded between the previous fault
    and this one."""
    if record.probe.succeeded(healed_ns, fault.start_ns):
        return GOES_ON_WITHIN_MS
    return GOES_ON_WITHIN_MS + WRITE_WITHIN_S * 1_000


def _available(record: RunRecord, found: Availability) -> CheckResult:
    """Check that writes succeed in at least the requested share of 100 ms windows.

    This does not cover the duration of a single write.
    """
    floor = record.options.min_available
    lines = (f"writes succeeded in {found.share:.1%} of 100 ms windows, not in {floor:.1%}",)
    facts = {"share": round(found.share, 4), "windows": found.windows}
    return (
        CheckResult(True, facts=facts) if found.share >= floor else CheckResult(False, lines, facts)
    )


def _faulty_disks_noticed(record: RunRecord) -> CheckResult:
    """Check that a node whose sync failed stopped itself, and that a node whose storage was damaged
    did not start and said why.

    This does not cover runs without such faults.
    """
    lines = record.after.disk_complaints
    return CheckResult(not lines, lines)


def _founders_replaced(record: RunRecord) -> CheckResult:
    """Check that every replacement that began was completed. A run that ended before the first one
    proves nothing."""
    turnover = record.after.turnover
    facts = {
        "replaced": len(turnover.retired),
        "kills": turnover.kills,
        "lost_disks": turnover.lost_disks,
    }
    if turnover.complaint:
        return CheckResult(False, (turnover.complaint,), facts)
    if len(turnover.retired) < record.options.nodes:
        line = "the run ended before members:replace began: raise --duration or --faults"
        return CheckResult("unknown", (line,), facts)
    return CheckResult(True, facts=facts)


def _no_node_ended(record: RunRecord) -> CheckResult:
    """Check that no process of a node ended except by a fault: no crash, and no node that stopped
    itself.

    This excludes crash loops too, because one crash is enough to fail.
    """
    lines = tuple(
        f"{end.node_id} ended by itself before {end.at_ns / 1e9:.1f} s; its last words: "
        + " / ".join(end.last_words[:2])
        for end in record.after.unexpected_ends
    )
    return CheckResult(not lines, lines)


def as_json(judgement: Judgement, record: RunRecord, replay: str) -> dict[str, Any]:
    """Return the contents of results.json."""
    return {
        "valid": judgement.valid,
        "seed": record.options.seed,
        "replay": replay,
        "nodes": record.options.nodes,
        "interrupted": record.interrupted,
        "duration_ms": round((record.load_ns[1] - record.load_ns[0]) / 1e6),
        "workloads": {
            name: {
                "valid": result.valid,
                **judgement.counts[name],
                **result.facts,
                "anomalies": list(result.anomalies),
            }
            for name, result in judgement.workloads.items()
        },
        "promises": {
            name: {"valid": result.valid, **result.facts, "anomalies": list(result.anomalies)}
            for name, result in judgement.promises.items()
        },
        "faults": [
            {
                "name": effect.fault.name,
                "start_ns": effect.fault.start_ns,
                "end_ns": effect.fault.end_ns,
                "unavailable_ms": effect.unavailable_ms,
                "what": effect.fault.words,
                "throughput_share": _rounded(effect.throughput_share),
            }
            for effect in judgement.effects
        ],
        "longest_write_gap_ms": judgement.availability.longest_ms,
        "available_share": round(judgement.availability.share, 4),
        "availability": judgement.availability.as_json(),
        "availability_under": {
            "majority_hit_share": _rounded(judgement.under.majority_hit),
            "majority_hit_ms": judgement.under.majority_hit_ms,
            "majority_spared_share": _rounded(judgement.under.spared),
            "majority_spared_ms": judgement.under.spared_ms,
        },
        "about": dict(record.about),
        "lateness": {
            "longest_ms": record.lateness.longest_ms,
            "share": record.lateness.share,
            "crowd": record.lateness.crowd,
        },
        **_subject(record),
    }


def _subject(record: RunRecord) -> dict[str, Any]:
    """Return the keys of results.json that describe the user's cluster or application."""
    if (deployed := record.deployed) is not None:
        cluster = {"endpoints": record.options.cluster, "id": deployed.cluster_id}
        return {"cluster": {**cluster, "namespace": deployed.namespace}}
    if (application := record.application) is not None:
        return {"workers": application.workers, "files": str(application.directory)}
    return {}


def _rounded(share: float | None) -> float | None:
    return None if share is None else round(share, 4)
