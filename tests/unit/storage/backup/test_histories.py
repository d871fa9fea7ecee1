"""Histories and retention, compared with clusters whose whole logs the test knows."""

from __future__ import annotations

import os
from copy import deepcopy
from dataclasses import replace
from pathlib import Path
from random import Random

import pytest

from coord.core.backups import commands
from coord.core.backups.commands import SwitchBackupBranch
from coord.core.backups.state import backups_of
from coord.core.batch import Batch, Request
from coord.core.machine import Machine
from coord.node.codec.snapshot import decode_snapshot
from coord.node.recovery.forks import SeveralHistoriesError, own_files, selector_of
from coord.node.recovery.moments import Moment, find_route
from coord.storage.backup.ancestry import Ancestry, new_branch, parse_ancestry
from coord.storage.backup.directory import Directory
from coord.storage.backup.errors import BackupError
from coord.storage.backup.format import BackupWriter
from coord.storage.backup.histories import RESTORED_REVISIONS, record_of
from coord.storage.backup.listing import list_backups
from coord.storage.backup.pieces import Piece, pieces_among, write_piece
from coord.storage.backup.series import Series
from tests.support.backup_files import chunks_of
from tests.support.backups import MANIFEST
from tests.support.core_machine import new_machine

PAST_MS, FUTURE_MS, HOUR_MS = 1_700_000_000_000, 4_000_000_000_000, 3_600_000


class Cluster:
    """Writes files as a leader does. `log` has a unique number for each entry, and `contents`,
    which all copies share, the log that each file holds."""

    def __init__(self, place: Path, series: str = "aa", *, has_branches: bool = True) -> None:
        self.place, self.series_id, self.machine = place, series, new_machine()
        self.log: list[bytes] = []
        self.contents: dict[str, list[bytes]] = {}
        self.ancestry, self.term, self.first_revision = Ancestry(), 0, 0
        self.chain, self.stored = "", 0
        if has_branches:
            self.elect()

    def copy(self) -> Cluster:
        twin = deepcopy(self, {id(self.machine): None, id(self.contents): self.contents})
        twin.machine = Machine.from_rows(decode_snapshot(chunks_of(self.machine)))
        if self.ancestry.branch:
            twin.elect()
        return twin

    def elect(self) -> None:
        self.term += 1
        stored = list_backups(self.place).series.get(self.series_id)
        ended = {**self.ancestry.ended, self.ancestry.branch: len(self.log)}
        floor = Ancestry("next", ended, self.ancestry.floor).next_floor(
            stored.positions() if stored else [], commands.MAX_BRANCHES, is_complete=True
        )
        command = SwitchBackupBranch(new_branch(), self.term, len(self.log), floor)
        self.machine.apply(Batch(0, 0, [Request(command)]))
        now = backups_of(self.machine.state).branches
        self.ancestry = Ancestry(now.current, dict(now.ended), now.floor)
        self.write()

    def has(self, name: str) -> bool:
        return self.contents[name] == self.log[: len(self.contents[name])]

    def write(self, count: int = 1) -> None:
        self.log += [os.urandom(8) for _ in range(count)]

    def series(self) -> Series:
        return Series(Directory(self.place), "prod", self.series_id, self.ancestry)

    def back_up(self, unix_ms: int = PAST_MS, *, new_chain: bool = False, **more) -> str:
        self.write()
        while (self.place / (name := self.series().name_of(unix_ms))).exists():
            unix_ms += 1_000
        with (self.place / name).open("xb") as file:
            ancestry = replace(self.ancestry, **more)
            BackupWriter(file.write, self._manifest(unix_ms), None, ancestry).finish("digest")
        self.contents[name] = list(self.log)
        if new_chain or not self.chain:
            self.chain, self.stored = name, len(self.log)
        return name

    def store_log(self, unix_ms: int = PAST_MS) -> str:
        self.write()
        piece = Piece(self.chain, self.stored, len(self.log), 1, unix_ms, self.ancestry.branch)
        entries = list(enumerate(self.log, 1))[self.stored :]
        manifest = self._manifest(unix_ms)
        write_piece(Directory(self.place), piece, manifest, entries, None, self.ancestry)
        self.contents[piece.name], self.stored = list(self.log), len(self.log)
        return piece.name

    def _manifest(self, unix_ms: int):
        index = len(self.log)
        times = {"created_unix_ms": unix_ms, "state_unix_ms": unix_ms}
        return replace(MANIFEST, applied_index=index, revision=self.first_revision + index, **times)


@pytest.fixture(autouse=True)
def no_syncs(monkeypatch):
    monkeypatch.setattr(os, "fsync", lambda _: None)


@pytest.fixture
def cluster(tmp_path):
    return Cluster(tmp_path)


@pytest.fixture
def legacy(tmp_path):
    return Cluster(tmp_path, has_branches=False)


def latest(place: Path, chosen: str = "") -> int:
    return find_route(list_backups(place), Moment(), "place", chosen).period.last_index


def choices(place: Path) -> set[int]:
    """Return the index that each of the refusal's choices leads to."""
    with pytest.raises(SeveralHistoriesError, match="have forked") as raised:
        latest(place)
    everything = raised.value.listing.histories
    return {latest(place, selector_of(one, everything)) for one in raised.value.histories}


def true_histories(cluster: Cluster) -> set[frozenset[str]]:
    logs = {name: cluster.contents[name] for name in os.listdir(cluster.place)}
    leading = {
        frozenset(name for name, part in logs.items() if part == log[: len(part)])
        for log in logs.values()
    }
    return {one for one in leading if not any(one < other for other in leading)}


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(8))
def test_histories_and_retention_agree_with_the_logs(cluster, seed):
    """Every date is random. Half of the seeds have only failovers."""
    random, clusters, keep = Random(seed), [cluster], 1 + seed % 3
    cluster.back_up()
    for _ in range(50):
        one, unix_ms = random.choice(clusters), random.randrange(FUTURE_MS)
        action = random.choice(["elect", "write", "log", "log", "backup", "backup", "copy"])
        if action == "copy" and seed % 2 and len(clusters) < 3:
            clusters.append(one.copy())
        elif action in ("elect", "copy"):
            one.elect()
        elif action == "write":
            one.write(random.randrange(5))
        elif action == "log":
            one.store_log(unix_ms)
        else:
            name, series = one.back_up(unix_ms), one.series()
            histories = true_histories(one)
            others = {n for names in histories if not all(map(one.has, names)) for n in names}
            series.prune(name, keep)
            series.prune_log(name, keep)
            left = set(os.listdir(one.place))
            assert left >= others | {name}
            sizes = {n: len(one.contents[n]) for n in left if one.has(n)}
            oldest = sorted(sizes[n] for n in sizes if n.endswith(".backup"))[-keep:][0]
            assert all(size >= oldest for n, size in sizes.items() if n not in others)
        listing = list_backups(one.place)
        found = {frozenset(file.name for file in each.files) for each in listing.histories}
        assert found == true_histories(one)


def test_a_late_upload_of_a_deposed_leader_is_no_fork(cluster):
    cluster.back_up()
    cluster.write(5)
    deposed, stored = deepcopy(cluster.ancestry), cluster.stored
    cluster.elect()
    place, chain = Directory(cluster.place), cluster.chain
    for ancestry, last in ((cluster.ancestry, stored + 2), (deposed, stored + 5)):
        piece = Piece(chain, stored, last, 1, PAST_MS, ancestry.branch)
        write_piece(place, piece, MANIFEST, [], None, ancestry)
    assert latest(cluster.place) == stored + 5


@pytest.mark.parametrize("is_forked", [False, True])
def test_more_elections_than_the_ancestry_holds(cluster, monkeypatch, is_forked):
    monkeypatch.setattr(commands, "MAX_BRANCHES", 3)
    first = cluster.back_up()
    other = cluster.copy().back_up() if is_forked else ""
    for _ in range(6):
        cluster.elect()
    last = cluster.back_up()
    assert len(cluster.ancestry.ended) == 3
    assert cluster.series().prune(last, keep=1) == ([] if is_forked else [first])
    if is_forked:
        assert choices(cluster.place) == {len(cluster.contents[other]), len(cluster.log)}


def test_many_elections_do_not_hide_a_fork_within_the_forgotten_branches(cluster, monkeypatch):
    monkeypatch.setattr(commands, "MAX_BRANCHES", 3)
    cluster.back_up()
    other = cluster.copy().back_up()
    cluster.write(10)
    cluster.back_up()
    for _ in range(6):
        cluster.elect()
    cluster.back_up()
    assert choices(cluster.place) >= {len(cluster.contents[other]), len(cluster.log)}


def test_a_copy_from_before_all_remembered_branches_is_a_fork(cluster, monkeypatch):
    monkeypatch.setattr(commands, "MAX_BRANCHES", 3)
    cluster.back_up()
    twin = cluster.copy()
    for _ in range(8):
        cluster.elect()
        cluster.series().prune(cluster.back_up(), keep=1)
    twin.back_up()
    assert choices(cluster.place) == {len(twin.log), len(cluster.log)}
    assert cluster.series().prune(cluster.back_up(), keep=2) == []


def test_an_unreadable_backup_may_be_from_any_forgotten_branch():
    ancestry = Ancestry("d", {"a": 10, "b": 20, "c": 30}, floor=5)
    assert [ancestry.next_floor([], 2, is_complete=one) for one in (True, False)] == [0, 10]


def test_the_first_branch_of_a_term_stays():
    machine = new_machine()
    for branch, term, end in (("a", 2, 5), ("", 3, 7), ("b", 3, 8), ("", 3, 9), ("c", 2, 9)):
        machine.apply(Batch(0, 0, [Request(SwitchBackupBranch(branch, term, end, 0))]))
    assert backups_of(machine.state).branches == ("b", 3, 0, (("", 5), ("a", 7)))


def test_the_largest_ancestry_fits_into_a_header(cluster):
    ended = {new_branch(): 10**15 for _ in range(commands.MAX_BRANCHES + 1)}
    replaces = {f"{'a' * 16}.{new_branch()}": 10**15 for _ in range(100)}
    replaces |= record_of([], [f"{number:0200}" for number in range(50)])
    cluster.back_up(ended=ended, replaces=replaces)
    assert list_backups(cluster.place).histories[0].replaces == replaces


def test_a_file_from_before_the_fork_selects_only_the_side_that_depends_on_it(cluster):
    shared = cluster.back_up()
    twin = cluster.copy()
    cluster.write(5)
    cluster.store_log()
    twin.store_log()
    assert choices(cluster.place) == {len(cluster.log), len(twin.log)}
    with pytest.raises(SeveralHistoriesError):
        latest(cluster.place, shared)
    twin.back_up()
    assert latest(cluster.place, shared) == len(cluster.log)


def test_deleting_the_own_files_of_one_side_ends_the_fork(cluster):
    cluster.back_up()
    twin = cluster.copy()
    for one in (cluster, twin):
        one.store_log()
        one.elect()
        name = one.back_up()
    histories = list_backups(cluster.place).histories
    for file in own_files(next(one for one in histories if name in one.backups), histories):
        (cluster.place / file).unlink()
    assert latest(cluster.place) == len(cluster.log)


@pytest.mark.parametrize("kind", ["backup", "piece"])
def test_a_file_that_the_store_withholds_hides_no_history(cluster, monkeypatch, kind):
    cluster.back_up()
    twin = cluster.copy()
    cluster.store_log()
    name, reading = twin.back_up() if kind == "backup" else twin.store_log(), Directory.reading

    def failing(place, wanted, start=0):
        if wanted == name:
            raise BackupError("slow down")
        return reading(place, wanted, start)

    monkeypatch.setattr(Directory, "reading", failing)
    with pytest.raises(BackupError, match=r"slow down\. Without that file"):
        latest(cluster.place)


def test_an_old_backup_that_cannot_be_read_blocks_no_restore(cluster, monkeypatch):
    archived, reading = cluster.back_up(), Directory.reading
    cluster.elect()
    cluster.back_up()

    def failing(place, wanted, start=0):
        if wanted == archived:
            raise BackupError("InvalidObjectState")
        return reading(place, wanted, start)

    monkeypatch.setattr(Directory, "reading", failing)
    assert latest(cluster.place) == len(cluster.log)


@pytest.mark.parametrize(("level", "shown_ms"), [(13, FUTURE_MS), (14, PAST_MS)])
def test_the_recorded_backup_is_replaced_if_its_date_is_in_the_future(level, shown_ms):
    machine = new_machine(level=level)
    for wall_ms in (FUTURE_MS, PAST_MS):
        machine.apply(Batch(0, wall_ms, [Request(commands.RecordBackup(0, wall_ms, "n1"))]))
    assert backups_of(machine.state).created_unix_ms == shown_ms


def test_a_successor_is_the_latest_whatever_its_date(cluster):
    restored = Cluster(cluster.place, "bb")
    old = [cluster.back_up(FUTURE_MS), cluster.copy().back_up(), cluster.back_up()]
    restored.first_revision = RESTORED_REVISIONS
    new = restored.back_up(replaces=record_of(list_backups(cluster.place).histories))
    assert list_backups(cluster.place).backups[-1].path.endswith(new)
    (cluster.place / old[-1]).unlink()
    assert latest(cluster.place) == len(restored.log)
    cluster.back_up(0)
    assert choices(cluster.place) == {len(cluster.log), len(restored.log)}


def test_without_branches_a_date_in_the_future_hides_nothing(legacy):
    names = [legacy.back_up(FUTURE_MS), legacy.back_up(PAST_MS)]
    assert [Path(info.path).name for info in list_backups(legacy.place).backups] == names
    assert latest(legacy.place) == len(legacy.log)
    assert legacy.series().prune(names[1], keep=1) == names[:1]


def test_without_branches_a_rollback_is_a_fork(legacy):
    legacy.back_up()
    snapshot = legacy.copy()
    legacy.write(5)
    legacy.back_up(PAST_MS + HOUR_MS)
    snapshot.back_up(PAST_MS + 2 * HOUR_MS)
    assert choices(legacy.place) == {len(legacy.log), len(snapshot.log)}


def test_without_branches_a_backup_is_not_continued_by_an_abandoned_log(legacy):
    """The abandoned chain begins after the new one, and both cover the index of the last backup."""
    legacy.back_up()
    snapshot = legacy.copy()
    legacy.write(2)
    legacy.back_up(PAST_MS + HOUR_MS, new_chain=True)
    legacy.write(10)
    legacy.store_log()
    snapshot.back_up(PAST_MS + 2 * HOUR_MS, new_chain=True)
    snapshot.write(3)
    name = snapshot.back_up(PAST_MS + 3 * HOUR_MS)
    snapshot.store_log()
    assert latest(legacy.place, name) == len(snapshot.log)
    assert choices(legacy.place) == {len(legacy.log), len(snapshot.log)}


@pytest.mark.parametrize("is_copy", [False, True])
def test_without_branches_only_different_entries_make_two_chains_a_fork(legacy, is_copy):
    legacy.back_up()
    twin = legacy.copy()
    twin.back_up(PAST_MS + HOUR_MS, new_chain=True)
    twin.store_log()
    if not is_copy:
        legacy.log = list(twin.log)
    legacy.write(5)
    legacy.store_log()
    if is_copy:
        assert choices(legacy.place) == {len(legacy.log), len(twin.log)}
    else:
        assert latest(legacy.place) == len(legacy.log)


@pytest.mark.parametrize("term", [1, 1_799_089_586])
@pytest.mark.parametrize("branch", ["", "1000000000000000"])
def test_the_name_of_a_piece_is_read_back(term, branch):
    piece = Piece(f"p-20270115T080000Z-scheduled-ab.{new_branch()}.backup", 1, 2, term, 3, branch)
    assert pieces_among([piece.name]) == [piece]


@pytest.mark.parametrize(
    "values", [[], {"branch": 1}, {"ended": []}, {"ended": {"a": "1"}}, {"replaces": 1}]
)
def test_an_invalid_ancestry_is_rejected(values):
    with pytest.raises(ValueError, match="ancestry is invalid"):
        parse_ancestry(values)
