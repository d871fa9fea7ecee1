"""Filling the gaps of one store from another."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import msgpack
import pytest

from coord.core.history.state import Erasure, term
from coord.node.history import pages
from coord.node.history.catalog import Gap
from coord.node.history.pages import Page, PageReader, Wanted
from coord.node.history.records import Head, sealed
from coord.node.history.search import find_task
from coord.node.history.store import Store
from tests.unit.node.history.test_history_store import gaps, listed, reopen, row, write

RUNS = list(range(10, 610, 10))


@pytest.fixture
def source(monkeypatch: pytest.MonkeyPatch) -> Iterator[Store]:
    monkeypatch.setattr(pages, "_PAGE_ROWS", 4)
    monkeypatch.setattr(pages, "_WINDOW_ROWS", 8)
    with closing(Store(None)) as store:
        for number in RUNS:
            write(store, row(number))
        yield store


@pytest.fixture
def target(tmp_path: Path) -> Iterator[Store]:
    with closing(Store(tmp_path)) as store:
        yield store


def missed(first: int, last: int, reason: str = "snapshot") -> list[Gap]:
    return [Gap(first * 1_000, last * 1_000, reason, 9_999)]


def read(source: Store, wanted: Wanted, reader: PageReader) -> Page:
    while (page := reader.read(wanted, source)) is None:
        pass
    return Page.decode(page.encode())


def fill(source: Store, target: Store, most_pages: int = 1_000) -> int:
    """Fill the newest gap, and return how many records were sent."""
    gap, last, sent, reader = target.usage.gaps[-1], target.usage.revision, 0, PageReader()
    while last and most_pages:
        page = read(source, Wanted(gap.from_ms, gap.to_ms, last), reader)
        assert page.merge_into(target)
        done = gap._replace(from_ms=max(gap.from_ms, page.rest_ms + 1))
        target.close_gap(done, list(page.gaps), target.usage.losses)
        last, sent, most_pages = page.last, sent + len(page.records), most_pages - 1
    return sent


@pytest.mark.slow
@pytest.mark.parametrize("reason", ["snapshot", "overload"])
def test_a_copy_resumes_after_a_restart_without_duplicates(source, target, reason) -> None:
    write(target, row(10), row(20))
    write(target, row(300), row(600), gaps=missed(20, 600, reason))
    sent = fill(source, target, most_pages=10)
    reopen(target)
    assert gaps(target) == [(20, 260, reason)]
    assert sent + fill(source, target) == len(RUNS) + 1
    write(target, row(610))
    reopen(target)
    assert (listed(target), gaps(target), target.usage.records) == ([*RUNS, 610], [], 61)
    assert all(find_task(target, "", number, 0).body for number in RUNS)


def test_copies_expire_oldest_first(source, target) -> None:
    write(target, gaps=missed(0, 600))
    fill(source, target)
    write(target, allowed_bytes=1 << 30, now_ms=1_905_000)
    assert listed(target) == RUNS[30:]


def test_what_the_peer_lacks_too_stays_a_gap(source, target) -> None:
    write(source, gaps=missed(100, 200, "overload") + missed(301, 309, "disabled"))
    write(target, gaps=missed(0, 600))
    fill(source, target)
    assert listed(target) == RUNS
    assert gaps(target) == [(100, 200, "snapshot"), (301, 309, "disabled")]


def test_a_loss_during_a_copy_keeps_the_gap_open(target) -> None:
    write(target, gaps=missed(1, 600))
    target.close_gap(*missed(1, 600), [], target.usage.losses - 1)
    assert gaps(target) == [(1, 600, "snapshot")]


def test_a_page_from_before_an_erasure_is_discarded(source, target, tmp_path) -> None:
    write(source, row(610, b"annika"))
    page = read(source, Wanted(0, 610_000, 610), PageReader())
    erasures = [(611, Erasure("", "t610"))]
    write(target, gaps=missed(0, 610), erasures=erasures)
    assert not page.merge_into(target)
    write(source, erasures=erasures)
    fill(source, target)
    assert listed(target) == RUNS
    assert not any(b"annika" in path.read_bytes() for path in tmp_path.iterdir())


def test_a_copy_is_erased_with_its_outer_workflow(source, target) -> None:
    plain = row(610)
    write(source, (*plain[:3], f"{plain[3]} {term('', 'within', 'outer')}", *plain[4:]))
    write(target, gaps=missed(0, 610))
    fill(source, target)
    assert listed(target) == [*RUNS, 610]
    write(target, erasures=[(611, Erasure("", workflow_id="outer"))])
    assert listed(target) == RUNS


def test_a_run_that_was_recorded_again_in_the_gap_is_listed_once(source, target) -> None:
    write(source, (610, 10, 10_000, *row(610)[3:8], (10,)))
    write(target, *map(row, RUNS))
    write(target, gaps=missed(605, 620, "overload"))
    fill(source, target)
    assert listed(target) == [*RUNS[1:], 610]


def test_a_block_is_copied_without_its_erased_tasks(source, target) -> None:
    first = Head(610, 0, "", "q", (1, "w", 1, 0, 0, "completed", "", None), "completed")
    head, body = (first, [(610, 0, 1, 0), (611, 0, 2, 0)]), [(b"a", b"", ""), (b"b", b"", "")]
    packed = sealed(msgpack.packb(head)), sealed(msgpack.packb(body))
    write(source, (*row(610)[:5], *packed, b"", (610, 611)))
    write(source, erasures=[(612, Erasure("", "t611"))])
    write(target, gaps=missed(0, 620))
    fill(source, target)
    assert listed(target) == [*RUNS, 610]
    assert find_task(target, "", 610, 0).body[0] == b"a"
