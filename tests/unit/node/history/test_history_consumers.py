"""When the history is full, the largest consumer loses its runs first."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from agentnode import Agent, Context
from coord.client import TaskSpec
from coord.core.history.state import Erasure, HistorySettings
from coord.node.history import store as store_module
from coord.node.history.catalog import as_reported
from coord.node.history.consumers import PREFIX, largest
from coord.node.history.records import HELD, Row
from coord.node.history.search import find_task, list_runs
from coord.node.history.store import Store
from coord.node.history.terms import Filter
from coord.testing import LocalCluster
from tests.support.history import finish, ids
from tests.unit.node.history.test_history_copies import fill, missed
from tests.unit.node.history.test_history_sharing import add_turns, has_turns
from tests.unit.node.history.test_history_store import BUDGET, gaps, listed, reopen, row, write

WEEK = HistorySettings(True, budget_bytes=BUDGET, began_wall_ms=1)


def path(letters: str) -> str:
    return "".join([letter * 10 for letter in letters])


def row_of(letters: str, number: int, size: int = 10, error: str = "", held: bytes = b"") -> Row:
    plain = row(number, bytes(size))
    terms = f"{plain[3]} {PREFIX}{path(letters)}"
    return (*plain[:3], terms, error, *plain[5:7], held, plain[8])


def flood(store: Store, numbers: range) -> None:
    """Write a small run with each of these numbers, and a large one of another tenant after it."""
    for number in numbers:
        rows = row_of("aaa", number, error=f"error {number}."), row_of("aab", number + 1, 70_000)
        write(store, *rows, settings=WEEK, allowed_bytes=BUDGET, adopted=())


@pytest.fixture(params=["disk", "memory"])
def store(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Store]:
    with closing(Store(tmp_path if request.param == "disk" else None)) as made:
        yield made


@pytest.mark.parametrize(
    ("sizes", "evicted"),
    [
        ({"aaa": 60, "baa": 30}, ["aaa"]),
        ({"aaa": 30, "aba": 10, "aca": 10, "baa": 35}, ["aaa"]),
        ({"aaa": 40, "aab": 35, "aac": 5}, ["aaa", "aab"]),
        ({"aa": 70, "aab": 1, "aba": 29}, ["aa"]),
        ({"0": 50, "aaa": 10}, ["0"]),
        ({}, [""]),
    ],
)
def test_the_largest_consumers(sizes: dict[str, int], evicted: list[str]) -> None:
    assert largest({path(one): size for one, size in sizes.items()}) == tuple(map(path, evicted))


@pytest.mark.slow
def test_small_runs_outlast_a_flood_in_a_few_files(store: Store) -> None:
    flood(store, range(2, 100, 2))
    large = [number for number in listed(store) if number % 2]
    assert [number for number in listed(store) if not number % 2] == list(range(2, 100, 2))
    assert large == list(range(large[0], 100, 2))
    assert 7 <= len(large) < len(store.numbers()) <= 14
    assert store.usage.database_bytes < 1.15 * BUDGET
    assert as_reported(store.usage.gaps) == [(2_000, (large[0] - 2) * 1_000, "evicted", 0)]

    def found(**wanted: Any) -> list[int]:
        return [head.revision for head in list_runs(store, Filter("", **wanted), 99).heads]

    assert (found(error="error 8."), found(since_ms=9_000, until_ms=13_000)) == ([8], [12, 10])
    write(store, settings=WEEK, erasures=[(20_000, Erasure("", "t8"))])
    assert [bool(find_task(store, "", number, 0).body) for number in (6, 8)] == [True, False]


def test_a_long_census_is_spread_over_writes(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(store_module, "_MAX_MEASURED_BYTES", 1)
    for number, letters in enumerate(("aaa", "baa", "baa"), 1):
        write(store, row_of(letters, number, 70_000), settings=WEEK)
    left = []
    for _ in range(3):
        write(store, settings=WEEK, allowed_bytes=300_000, adopted=())
        left.append(listed(store))
    assert left == [[1, 2, 3], [1, 2, 3], [1, 3]]


def test_the_census_is_ready_before_the_budget_is_reached(
    store: Store, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(store_module, "_MAX_MEASURED_BYTES", 100_000)  # two segments
    for number in range(1, 9):
        write(store, row_of("aaa", number, 70_000), settings=WEEK)
    size = store.usage.database_bytes
    for _ in range(7):
        write(store, settings=WEEK, allowed_bytes=size, adopted=())
    write(store, settings=WEEK, allowed_bytes=size - 1, adopted=())
    assert listed(store) == list(range(2, 9))


@pytest.mark.parametrize("finds_runs", [False, True])
def test_frequent_erasures_do_not_hold_up_the_eviction(
    store: Store, monkeypatch: pytest.MonkeyPatch, finds_runs: bool
) -> None:
    monkeypatch.setattr(store_module, "_MAX_MEASURED_BYTES", 1)
    write(store, *[row_of("aaa", one) for one in range(1, 9)], row_of("aaa", 9, 70_000))
    for number in (200, 400, 600):
        write(store, row_of("baa", number, 70_000))
    allowed = store.usage.database_bytes - 1
    for number in range(1, 7):
        erasure = Erasure("", f"t{number}") if finds_runs else Erasure("", queue="other")
        erasures = [(1_000 + number, erasure)]
        write(store, settings=WEEK, erasures=erasures, allowed_bytes=allowed, adopted=())
    assert listed(store)[-4:] == [8, 9, 400, 600]


def test_a_run_that_was_added_after_the_census_is_not_evicted_with_others(
    store: Store, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(store_module, "_MAX_MEASURED_BYTES", 0)
    write(store, row_of("aaa", 1, held=HELD.pack(b"a" * 32, 5_000)))
    store._measure(1)
    write(store, row_of("baa", 2))
    assert store.numbers() == [1]
    write(store, allowed_bytes=1, adopted={b"a" * 32})
    assert listed(store) == [2]


def test_an_erasure_outdates_only_the_segments_that_it_changes(store: Store) -> None:
    for number in (1, 200):
        write(store, row_of("aaa", number))
    versions = [segment.version for _, segment in store.newest_first()]
    write(store, erasures=[(1_000, Erasure("", queue="other"))])
    assert [segment.version for _, segment in store.newest_first()] == versions


@pytest.mark.slow
def test_a_conversation_moves_with_its_chunks(store: Store) -> None:
    add_turns(store, range(10, 50, 10))
    flood(store, range(50, 100, 2))
    assert 51 not in listed(store)
    assert has_turns(store, range(10, 50, 10))


def test_only_adopted_values_count(store: Store) -> None:
    live, adopted = HELD.pack(b"l" * 32, 900_000), HELD.pack(b"a" * 32, 300_000)
    rows = row_of("aaa", 1, held=live), row_of("baa", 2, held=adopted), row_of("caa", 3, 50_000)
    write(store, *rows, settings=WEEK)
    store.changed.clear()
    write(store, settings=WEEK, allowed_bytes=1, adopted={b"a" * 32})
    assert (listed(store), b"".join(store.changed.values())) == ([1, 3], live)


def test_the_space_of_erased_runs_is_freed_first(store: Store) -> None:
    write(store, row_of("aaa", 1, 500_000), row_of("baa", 2), settings=WEEK)
    write(store, row_of("baa", 3), settings=WEEK, erasures=[(3, Erasure("", "t1"))])
    write(store, settings=WEEK, allowed_bytes=400_000, adopted=())
    assert (listed(store), gaps(store), store.usage.database_bytes < 400_000) == ([2, 3], [], True)


@pytest.mark.slow
def test_a_copy_reaches_the_small_runs_and_reports_the_eviction(store: Store) -> None:
    flood(store, range(2, 60, 2))
    with closing(Store(None)) as copy:
        write(copy, settings=WEEK, gaps=missed(0, 60))
        fill(store, copy)
        assert (listed(copy), gaps(copy)) == (listed(store), gaps(store))


class Crash(BaseException):
    pass


@pytest.mark.slow
@pytest.mark.parametrize("has_moved", [False, True])
def test_a_crash_while_runs_move_neither_loses_nor_repeats_them(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, has_moved: bool
) -> None:
    copy_others = store_module.copy_others

    def crash(*args: Any) -> None:
        if has_moved:
            copy_others(*args)
        raise Crash

    with closing(Store(tmp_path)) as store:
        flood(store, range(2, 40, 2))
        with monkeypatch.context() as patch:
            patch.setattr(store_module, "copy_others", crash)
            with pytest.raises(Crash):
                flood(store, range(40, 42))
        reopen(store)
        assert [number for number in listed(store) if not number % 2] == list(range(2, 40, 2))
        flood(store, range(42, 50, 2))
        assert listed(store) == sorted(set(listed(store)))
        assert {reason for _, _, reason in gaps(store)} == {"thinned"}


def test_an_outdated_catalog_hides_no_moved_runs_from_an_erasure(tmp_path: Path) -> None:
    with closing(Store(tmp_path)) as store:
        write(store, row_of("aaa", 1))
        write(store, row_of("aaa", 200), row_of("baa", 201, 200_000))
        write(store, row_of("aaa", 400))
        write(store, settings=WEEK, allowed_bytes=200_000, adopted=())
        assert (listed(store), store.numbers()) == ([1, 200, 400], [1, 3])
        store.close()
        (tmp_path / "00000003.db").unlink()
        store.load()
        assert (list(tmp_path.glob("*.db")), gaps(store)) == ([], [(1, 1, "damaged")])


@pytest.mark.slow
@pytest.mark.parametrize(
    "other", [{"queue": "other"}, {"fairness_key": "other"}, {"labels": {"tenant": "other"}}]
)
async def test_a_flood_evicts_only_its_own_runs(other: dict[str, Any]) -> None:
    async with LocalCluster() as cluster:
        client = cluster.client
        await client.history.configure(budget_bytes=BUDGET)
        kept, flooded = [], []
        for _ in range(30):
            kept.append(await finish(client, **other))
            await client.tasks.submit_many([TaskSpec("q", b"x" * 1_000)] * 25)
            for task in await client.tasks.claim(["q"], worker="w1", max_tasks=25):
                await client.tasks.complete(task, b"y" * 1_000)
                flooded.append(task.task_id)
        status, found = await client.history.status(), set(await ids(client, limit=1_000))
        assert [gap.reason for gap in status.gaps] == ["evicted"]
        assert found >= {*kept, flooded[-1]}
        assert flooded[0] not in found


@pytest.mark.slow
async def test_children_count_toward_their_parent() -> None:
    agent = Agent(queue="q")

    @agent.task(queue="elsewhere")
    async def child() -> None:
        pass

    @agent.task()
    async def parent(ctx: Context) -> None:
        await ctx.call(child)

    async with LocalCluster() as cluster:
        workers = cluster.work(agent)
        client = cluster.client
        await client.history.configure(budget_bytes=BUDGET)
        await (await parent.submit()).result()
        own = await child.submit()
        await own.result()
        await workers.stop()
        for _ in range(40):
            await finish(client, "q", error="x" * 15_000)
        assert await ids(client, queue="elsewhere") == [own.task_id]
