"""The shares of CI together run every test, and each of them runs the compatibility tests."""

from __future__ import annotations

import re
from argparse import ArgumentTypeError
from fnmatch import fnmatchcase
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.support import shares

ROOT = Path(__file__).resolve().parents[2]
FAMILY = [f"tests/property/test_sim_catches.py::test_bug[{number}]" for number in range(12)]


def selected(
    test_ids: list[str], share: int | None, marker: str = "slow", long: bool = False
) -> list[str]:
    items = [Mock(nodeid=one, get_closest_marker={marker: True}.get) for one in test_ids]
    config = Mock(getoption={"--share": share, "--long": long}.get)
    shares.pytest_collection_modifyitems(config, items)
    return [item.nodeid for item in items]


def test_the_shares_divide_a_family_evenly() -> None:
    runs = [selected(FAMILY, share) for share in range(shares.SHARES)]
    assert sorted(one for run in runs for one in run) == sorted(FAMILY)
    assert {len(run) for run in runs} == {len(FAMILY) // shares.SHARES}


def test_each_long_process_test_runs_in_one_share():
    rotating = [f"tests/e2e/test_bad_stores.py::test_fault[{number}]" for number in range(40)]
    long = [*rotating, *FAMILY, "tests/adapters/any/test_durability.py::test_one"]
    runs = [selected(long, share, marker="long") for share in range(shares.LONG_SHARES)]
    assert sorted(one for run in runs for one in run) == sorted(rotating)
    assert {len(run) for run in runs} == {1, 2}
    assert selected(long, 0, marker="long", long=True) == long


def test_other_slow_tests_run_in_every_second_share():
    halved = [f"tests/e2e/test_{number}.py::test_one" for number in range(20)]
    always = [f"tests/{name}/test_any.py::test_one" for name in ("compat", "combination")]
    even, odd = selected(halved + always, 0), selected(halved + always, 1)
    assert sorted(even + odd) == sorted(halved + always * 2)
    assert min(len(even), len(odd)) > len(always)


def test_a_file_has_the_same_share_when_it_runs_alone() -> None:
    together = selected(["tests/unit/chaos/test_broken.py::test_one", *FAMILY], 1)
    assert [one for one in together if one in FAMILY] == selected(FAMILY, 1)


def test_only_slow_tests_rotate_and_only_on_request() -> None:
    assert selected(FAMILY, None) == FAMILY
    assert selected(FAMILY, 0, long=True) == FAMILY
    assert selected(FAMILY, 0, marker="integration") == FAMILY
    assert not shares.assign_shares(["tests/e2e/test_tour.py::test_one"])


def test_compatibility_tests_never_rotate(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shares, "BY_TEST", ("*",))
    files = ("compat/test_upgrade", "golden/test_files", "adapters/test_released_adapters")
    test_ids = [f"tests/{file}.py::test_one" for file in files]
    assert list(shares.assign_shares([*test_ids, *FAMILY])) == FAMILY


def test_a_commit_chooses_its_share() -> None:
    assert [shares.share_of_commit(one) for one in ("0", "3", "534b", "534b3cde")] == [0, 3, 19, 19]
    with pytest.raises(ArgumentTypeError, match="expected a commit hash"):
        shares.share_of_commit("HEAD")


@pytest.mark.parametrize(
    "pattern", [*shares.BY_TEST, *shares.ON_REQUEST, *(f"{one}::*" for one in shares.BY_FILE)]
)
def test_every_family_exists(pattern: str) -> None:
    assert any(
        fnmatchcase(f"{path.relative_to(ROOT).as_posix()}::{name}", pattern)
        for path in ROOT.glob(f"{Path(pattern).parent}/test_*.py")
        for name in re.findall(r"def (test_\w+)", path.read_text(encoding="utf-8"))
    )
