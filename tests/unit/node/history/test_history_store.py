"""The files of the history: eviction, replay, damage and a full disk."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import msgpack
import pytest

from coord.core.base.values import key_of
from coord.core.batch import Batch as Entry
from coord.core.batch import Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.history.state import Erasure, HistorySettings, history_tables
from coord.core.journal.state import Entry as Step
from coord.core.machine import Machine
from coord.core.tasks.commands.queues import SetQueue
from coord.core.workflows.definitions.model import Argument
from coord.core.workflows.queries.views import EventInfo, NodeInfo, NodeShape, WorkflowInfo
from coord.core.workflows.state.records import Part
from coord.node.history.records import HELD, MIN_VALUE_BYTES, Head, Row, sealed
from coord.node.history.search import list_runs
from coord.node.history.store import Batch, Store
from coord.node.history.terms import Filter, run_terms
from coord.node.history.values import HeldValues
from coord.storage.values.front import Values
from coord.storage.values.upkeep import Upkeep

BUDGET = 1 << 20
SETTINGS = HistorySettings(True, 1_600_000, BUDGET, began_wall_ms=1)


def row(number: int, body: bytes = b"secret") -> Row:
    """Return the run with this revision, which ends at that second."""
    head = (number, number, "", "q", None, "completed", "", (), "", 0, number * 1_000)
    terms = run_terms("", "q", "task", "", "completed")
    packed = sealed(msgpack.packb(head)), sealed(msgpack.packb((body, b"", "")))
    return (number, number, number * 1_000, terms, "", *packed, b"", (number,))


def write(store: Store, *rows: Row, settings: HistorySettings = SETTINGS, **more) -> None:
    revision = rows[-1][0] if rows else 10_000
    store.write(Batch(settings, revision, revision * 1_000, list(rows), **more))


def listed(store: Store) -> list[int]:
    return [head.revision for head in list_runs(store, Filter(""), 1_000).heads][::-1]


def gaps(store: Store) -> list[tuple[int, int, str]]:
    return [(gap.from_ms // 1_000, gap.to_ms // 1_000, gap.reason) for gap in store.usage.gaps]


@pytest.fixture
def store(tmp_path: Path) -> Iterator[Store]:
    """Three segments, with the runs 1 and 2, 200 and 201, 400 and 401."""
    made = Store(tmp_path)
    for first in (1, 200, 400):
        write(made, row(first), row(first + 1))
    yield made
    made.close()


def reopen(store: Store) -> None:
    store.close()
    store.load()


def test_a_replayed_log_neither_repeats_nor_restores_runs(store: Store, tmp_path: Path) -> None:
    write(store, row(402), erasures=[(402, Erasure("", queue="q"))])
    assert not any(b"secret" in path.read_bytes() for path in tmp_path.iterdir())
    write(store, row(403))
    reopen(store)
    write(store, row(401), allowed_bytes=0)  # with the budget of an earlier time
    write(store, row(402), row(403), row(404))
    assert (listed(store), gaps(store)) == ([403, 404], [])


def test_nothing_of_a_block_outlasts_the_erasure_of_its_tasks(store: Store, tmp_path: Path) -> None:
    lease = (1, "worker", 1, 0, 0, "completed", "", None)
    first = Head(402, 402, "", "q", lease, "completed", labels=(("user", "ada lovelace"),))
    head, body = (first, [(402, 0, 1, 0), (403, 0, 2, 0)]), [(b"one!", b"", ""), (b"two!", b"", "")]
    packed = sealed(msgpack.packb(head)), sealed(msgpack.packb(body))
    write(store, (*row(402)[:5], *packed, b"", (402, 403)))

    def erase(revision: int, task_id: str) -> list[bool]:
        write(store, erasures=[(revision, Erasure("", task_id))])
        files = b"".join(path.read_bytes() for path in tmp_path.iterdir())
        return [text in files for text in (b"one!", b"two!", b"ada lovelace")]

    assert erase(404, "t402") == [False, True, True]
    assert erase(405, "t403") == [False, False, False]


@pytest.mark.slow
def test_the_size_levels_off_at_the_budget() -> None:
    store, sizes = Store(None), []
    for number in range(1, 100):
        write(store, row(number, bytes(30_000)), allowed_bytes=BUDGET)
        sizes.append(store.usage.database_bytes)
    assert 0.85 * BUDGET < min(sizes[50:]) <= max(sizes) < 1.1 * BUDGET
    oldest = listed(store)[0]
    assert (listed(store), gaps(store)) == (list(range(oldest, 100)), [(1, oldest - 1, "evicted")])
    store.close()


def test_expired_segments_are_deleted(store: Store, tmp_path: Path) -> None:
    write(store, allowed_bytes=BUDGET, now_ms=SETTINGS.retention_ms + 201_000)
    assert (listed(store), len(list(tmp_path.glob("*.db")))) == ([200, 201, 400, 401], 2)


@pytest.mark.parametrize("damage", ["deleted", "empty", "truncated", "garbage", "one bit"])
def test_damage_costs_one_segment(store: Store, tmp_path: Path, damage: str) -> None:
    store.close()
    path = tmp_path / "00000002.db"
    data = path.read_bytes()
    contents = {
        "truncated": data[:5_000],
        "garbage": b"x" * len(data),
        "one bit": data.replace(b"completed", b"completee"),
    }
    path.write_bytes(contents.get(damage, b""))
    if damage == "deleted":
        path.unlink()
    store.load()
    assert (listed(store), gaps(store)) == ([1, 2, 400, 401], [(200, 201, "damaged")])
    write(store, row(402))
    reopen(store)
    assert (listed(store)[-1], gaps(store), path.exists()) == (402, [(200, 201, "damaged")], False)


def test_without_its_newest_segment_the_log_is_recorded_again(store: Store, tmp_path: Path) -> None:
    store.close()
    (tmp_path / "00000003.db").write_bytes(b"x" * 4_096)
    store.load()
    write(store, row(201), row(400), row(401))
    assert (listed(store), gaps(store)) == ([1, 2, 200, 201, 400, 401], [])


def test_a_full_disk_evicts_and_leaves_a_gap(store: Store) -> None:
    _, newest = next(store.newest_first())
    newest._db.execute("PRAGMA max_page_count = 1")
    write(store, row(402, bytes(50_000)))
    assert "full" in store.usage.problem
    newest._db.execute("PRAGMA max_page_count = 1000")
    write(store, row(403))
    reopen(store)
    assert gaps(store) == [(1, 2, "evicted"), (402, 402, "write_failed")]
    assert (listed(store), store.usage.problem) == ([200, 201, 400, 401, 403], "")


def test_an_unusable_directory_is_a_problem_and_a_gap(tmp_path: Path) -> None:
    (tmp_path / "history").touch()
    store = Store(tmp_path / "history")
    store.load()
    write(store, row(1))
    assert ("history" in store.usage.problem, gaps(store)) == (True, [(1, 1, "write_failed")])


def test_a_node_that_missed_unlisted_erasures_clears_its_history(store: Store) -> None:
    write(store, settings=SETTINGS._replace(horizon=500))
    assert (listed(store), {gap[2] for gap in gaps(store)}) == ([], {"erasure"})


def test_the_files_of_another_cluster_are_dropped(store: Store) -> None:
    write(store, row(3), settings=SETTINGS._replace(began_wall_ms=2))
    assert (listed(store), gaps(store)) == ([3], [])


def test_only_values_that_the_state_has_dropped_count_and_they_end_with_their_last_record() -> None:
    values = Values()
    held, upkeep = HeldValues(values), Upkeep(values)
    live, dropped, unrecorded = keys = [key_of(bytes([number])) for number in range(3)]
    for key in keys:
        values.put(key, b"\0value")
    held.replace(1, HELD.pack(live, 9_000) + HELD.pack(dropped, 5))
    held.replace(2, HELD.pack(dropped, 5))

    def collect() -> list[bool]:
        census = upkeep.begin_census()
        values.inventory.mark([live])
        upkeep.state_counted(census)
        while upkeep.collect():
            pass
        return [values.cached(key) is not None for key in (live, dropped, unrecorded)]

    assert (collect(), held.adopted_bytes) == ([True, True, False], MIN_VALUE_BYTES)
    held.replace(1, b"")
    assert collect() == [True, True, False]
    held.replace(2, b"")
    assert (collect(), held.adopted_bytes) == ([True, False, False], 0)


@pytest.mark.parametrize(
    ("commands", "enabled"),
    [
        ([RaiseLevel(8)], True),
        ([RaiseLevel(7), SetQueue("q"), RaiseLevel(8)], False),
        ([SetQueue("q"), RaiseLevel(8)], False),
    ],
)
def test_only_a_new_cluster_starts_with_the_history_enabled(commands: list, enabled: bool) -> None:
    machine = Machine()
    for command in commands:
        machine.apply(Entry(1, 1, [Request(command)]))
    assert history_tables(machine.state).settings.enabled is enabled


@pytest.mark.parametrize(
    ("fields", "stored"),
    [
        (Step.__slots__, "key state outcome token attempt worker wall_ms signal"),
        (Argument._fields, "kind name of value in_list field"),
        (Part._fields, "name value field in_list"),
        (EventInfo._fields, "number revision unix_ms kind node actor token detail"),
        (NodeShape._fields, "after join kind added_by asks decisions quorum question cancelled"),
        (
            NodeInfo._fields,
            "name state task_ids attempts facts error total done failed live workflow_id iteration",
        ),
        (
            WorkflowInfo._fields,
            "id name digest state result error started_unix_ms ended_unix_ms deadline_unix_ms "
            "parent_id started_by attributes create_revision mod_revision node_count nodes_ended "
            "output has_results handlers concurrency_key fairness_key queued blocks_key version "
            "no_result forked_from forked_at resumes",
        ),
    ],
)
def test_types_that_records_store_by_position_only_grow(fields: tuple, stored: str) -> None:
    assert " ".join(fields).startswith(stored)
