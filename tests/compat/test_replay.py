"""This build replays the logs of every release to the same state, and the last one replays ours.

Nodes apply the same log from snapshots at different indexes, and before and after an upgrade. If a
rule in apply differed at the same feature level, they would diverge, as the digests here would.
`core_recorder.py` recorded the logs. Only the last release runs."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from coord.core.base.levels import VALUES_LEVEL
from coord.core.base.limits import LIMITS
from coord.core.base.values import Ref, Value
from coord.core.batch import Batch, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.invariants import check_state
from coord.core.journal.queries import journal_of
from coord.core.machine import Machine
from coord.node.codec.kinds import KIND_LEVEL, CommandKind
from coord.node.codec.principal import principal_in
from coord.node.codec.values import plain_of
from tests.compat import log_tool
from tests.compat.core_recorder import (
    ENTRIES,
    IMPORT_TOOL,
    SEED,
    SNAPSHOT_INDEX,
    Found,
    Log,
    unpack,
    write_log,
)
from tests.support.core_rows import read_rows
from tests.support.old_build import LAST_RELEASE, NEW, OLD_COMMITS, RELEASES, Build

TOOL = str(Path(__file__).with_name("log_tool.py"))
# Later commands are replayed in `test_released_data.py` and `test_release_scenarios.py`.
LOAD_LEVEL = 7

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

LIVE = "live"  # the log that the last release writes during the test


@pytest.fixture(scope="module")
def live(old: Build, tmp_path_factory: pytest.TempPathFactory) -> Log:
    return write_log(
        old, tmp_path_factory.mktemp(LIVE), old.level, SEED + 1, ENTRIES, SNAPSHOT_INDEX
    )


@pytest.fixture
def recording(request: pytest.FixtureRequest, tmp_path: Path) -> Log:
    if request.param == LIVE:
        return request.getfixturevalue(LIVE)
    return Log.read(unpack(request.param, tmp_path))


def on_logs(*in_ci: str, among: Sequence[str] = (*RELEASES, LIVE)) -> pytest.MarkDecorator:
    cases = [pytest.param(one, marks=[pytest.mark.long] * (one not in in_ci)) for one in among]
    return pytest.mark.parametrize("recording", cases, indirect=True)


def replayed(build: Build, *data: Path) -> list[Found]:
    found: list[Found] = json.loads(build.run(TOOL, "replay", *map(str, data), timeout_s=600))
    return found


def same_from(index: int, found: Found, expected: Found) -> None:
    wanted = {at: result for at, result in expected.items() if int(at) > index}
    assert list(found) == list(wanted)
    first = next((at for at in wanted if found[at] != wanted[at]), None)
    assert first is None, f"entry {first}: {found[first or '']}, expected {wanted[first or '']}"


def test_the_release_runs_its_own_code(old: Build) -> None:
    script = "import coord.core.machine as machine; print(machine.__file__)"
    assert old.run("-c", script).startswith(f"{old.root}/")


@on_logs(*RELEASES, among=[*RELEASES])
def test_the_load_has_everything_in_it(recording: Log) -> None:
    """Every kind of command, and the refusals that depend on state."""
    kinds = {kind for kind in recording.counts if kind.isupper()}
    assert {
        *("OPEN_SESSION", "KEEP_ALIVE", "CLOSE_SESSION"),
        *("SUBMIT_TASKS", "CLAIM_TASKS", "HEARTBEAT_TASKS", "COMPLETE_TASKS", "FAIL_TASKS"),
        *("RELEASE_TASKS", "CANCEL_TASK", "RETRY_TASK", "REDRIVE_QUEUE", "PAUSE_QUEUE"),
        *("ACQUIRE_LOCK", "RELEASE_LOCK", "REFRESH_LOCK", "CANCEL_LOCK_WAIT"),
        *("KV_PUT", "KV_DELETE", "KV_TXN", "KV_COMPACT"),
    } <= kinds
    assert {
        *("SESSION_NOT_FOUND", "SEQUENCE_FORGOTTEN", "STALE_FENCING_TOKEN", "LOCK_NOT_HELD"),
        *("TASK_NOT_FINISHED", "TASK_FINISHED", "TOO_LARGE", "INVALID_ARGUMENT"),
        *("REVISION_COMPACTED", "REVISION_IN_FUTURE", "LEASE_NOT_FOUND", "DUPLICATE_KEY"),
    } <= kinds
    if recording.level:
        for kind in CommandKind:
            if KIND_LEVEL.get(kind, 0) <= min(recording.level, LOAD_LEVEL):
                assert recording.counts.get(f"accepted {kind.name}"), kind.name
        for state in ("COMPLETED", "FAILED", "CANCELLED", "COMPENSATING", "PAUSED", "TIMED_OUT"):
            assert recording.counts.get(f"workflow {state}"), state
        assert {"UNAUTHENTICATED", "PERMISSION_DENIED", "WORKFLOW_ENDED"} <= kinds
        assert {"QUOTA_EXCEEDED", "IDEMPOTENCY_CONFLICT", "QUEUE_NOT_EMPTY"} <= kinds
    assert sum("digest" in result for result in recording.found.values()) >= 12


@on_logs("0.1.0", "0.2.0", LIVE)
def test_this_build_replays_a_log_of_the_old_one(recording: Log) -> None:
    for at in (0, *recording.snapshots):
        same_from(at, log_tool.replay(str(recording.folder / str(at))), recording.found)


@on_logs("0.1.0", "0.2.0", among=["0.1.0", "0.2.0"])  # later releases store references
def test_a_snapshot_of_the_old_build_is_converted_whole(recording: Log) -> None:
    """The values of the load are small, so the threshold is lowered."""
    storage = log_tool.open_data(str(recording.folder / str(recording.snapshots[0])))
    try:
        rows = read_rows(log_tool.restored(storage)[0])
    finally:
        storage.close()
    converted, inline = (
        Machine.from_rows(rows, replace(LIMITS, min_referenced_bytes=size)) for size in (1, 1 << 62)
    )
    stored: dict[Value, bytes] = {}
    for machine in (converted, inline):
        now_ms, wall_ms = machine.now_ms, machine.state.wall_ms
        machine.apply(
            Batch(
                now_ms,
                wall_ms,
                [Request(RaiseLevel(VALUES_LEVEL), None, principal_in("user:admin"))],
            )
        )
        while machine.has_chores:
            stored.update(machine.apply(Batch(now_ms, wall_ms, [])).values)
        check_state(machine.state)

    def plain(value: Value) -> bytes:
        return plain_of(value, stored[value]) if isinstance(value, Ref) else value

    pairs = list(zip(values_in(converted), values_in(inline), strict=True))
    assert sum(isinstance(now, Ref) for now, _ in pairs) > 5
    assert all(plain(now) == was and (isinstance(now, Ref) or not now) for now, was in pairs)
    assert Machine.from_rows(read_rows(converted)).digest() == converted.digest()


def values_in(machine: Machine) -> Iterator[Value]:
    for task in machine.state.tasks.values():
        yield from (task.payload, task.checkpoint, task.result)
    yield from (entry.outcome for entry in journal_of(machine.state).entries.values())


@on_logs("0.1.0", LAST_RELEASE, among=[*RELEASES])
def test_a_rule_that_changes_without_a_level_is_noticed(recording: Log) -> None:
    """Each release's level is given a rule of a later one, or loses one of its own."""
    change = "import coord.core.tasks.transitions as rules; rules.HANDOVER_LEVEL = 0"
    if recording.level:
        change = "import coord.core.tasks.commands.match as rules; rules.CALLER_FIRST_LEVEL = 0"
    if recording.level >= 8:
        change = "import coord.core.workflows.operations.start as rules; rules.EXTENSIONS_LEVEL = 0"
    if recording.level >= 9:
        change = "from coord.core.base import levels; levels.EARLY_TASKS_LEVEL = 0"
    if recording.level >= 10:
        change = "from coord.core.base import levels; levels.EARLY_TASKS_LEVEL = 99"
    start = recording.snapshots[0]
    data = str(recording.folder / str(start))
    script = f"{change}; {IMPORT_TOOL}; log_tool.main(iter(['replay', {data!r}]))"
    (found,) = json.loads(NEW.run("-c", script))
    with pytest.raises(AssertionError, match=r"entry \d+: "):
        same_from(start, found, recording.found)


@pytest.mark.long  # in CI, the nodes of the rolling upgrade do that
def test_the_old_build_replays_a_log_of_this_one(live: Log, old: Build, tmp_path: Path) -> None:
    """Its journal, vote and snapshots: what this build writes before the level is raised."""
    NEW.run(TOOL, "copy", str(live.folder / "0"), str(tmp_path / "copy"), "250")
    (found,) = replayed(old, tmp_path / "copy")
    same_from(250, found, live.found)


@pytest.mark.long
@pytest.mark.timeout(1_800)
@pytest.mark.parametrize("level", OLD_COMMITS.values())
@pytest.mark.parametrize("seed", range(2, 12))
def test_long_logs(seed: int, level: int, old: Build, tmp_path: Path) -> None:
    """The last release has the rules of all earlier levels, so it writes their logs too."""
    log = write_log(old, tmp_path / "old", level, seed, 2_000, 777, 1_111)
    first, second = replayed(NEW, tmp_path / "old" / "0", tmp_path / "old" / "1111")
    same_from(0, first, log.found)
    same_from(1_111, second, log.found)
    NEW.run(TOOL, "copy", str(tmp_path / "old" / "0"), str(tmp_path / "new"), "777")
    from_new, from_own = replayed(old, tmp_path / "new", tmp_path / "old" / "777")
    # A release can diverge after its own snapshot too: see `Backlog.drop_empty_lane`.
    same_from(777, from_new, from_own)
