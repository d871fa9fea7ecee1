"""scripts/mutate: mutants fit the source and name tests that exist."""

from __future__ import annotations

import ast
import re
from pathlib import Path
from typing import Any

import pytest

from scripts.lib.mutate import cli
from scripts.lib.mutate.mutant import Mutant, MutantError, mutant
from scripts.lib.mutate.mutants import MUTANTS
from scripts.lib.mutate.trial import Result

ROOT = Path(__file__).resolve().parents[3]


@pytest.mark.parametrize("one", MUTANTS, ids=lambda one: one.name)
def test_a_mutant_fits_the_source(one: Mutant) -> None:
    mutated = one.check(ROOT)
    assert one.old != one.new
    ast.parse(mutated)


def test_the_tests_of_every_mutant_exist() -> None:
    assert [one.name for one in MUTANTS if not one.tests] == []
    for test in sorted({test for one in MUTANTS for test in one.tests}):
        file, _, name = test.partition("::")
        functions = re.findall(r"def (test_\w+)", (ROOT / file).read_text(encoding="utf-8"))
        assert not name or name.partition("[")[0] in functions, test


def test_names_are_unique() -> None:
    names = [one.name for one in MUTANTS]
    assert len(names) == len(set(names)) >= 40


@pytest.mark.parametrize(("source", "times"), [("", 0), ("a < b; a < b", 2)])
def test_a_mutant_that_does_not_fit_is_named(tmp_path: Path, source: str, times: int) -> None:
    (tmp_path / "m.py").write_text(source)
    with pytest.raises(MutantError, match=f"off-by-one: its text stands {times} times in"):
        mutant("off-by-one", "m.py", "a < b", "a <= b", "tests").check(tmp_path)


def test_a_mutant_of_a_file_that_is_gone_is_named(tmp_path: Path) -> None:
    with pytest.raises(MutantError, match="off-by-one: cannot read"):
        mutant("off-by-one", "m.py", "a", "b", "tests").check(tmp_path)


@pytest.mark.parametrize("caught", [True, False])
def test_the_last_line_counts_and_the_exit_code_tells(
    caught: bool, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    async def all_alike(_: Path, mutants: list[Mutant], *rest: Any) -> list[Result]:
        results = [Result(one, caught, "why", 0.1) for one in mutants]
        for result in results:
            rest[-1](result)
        return results

    monkeypatch.setattr(cli, "try_mutants", all_alike)
    names = [one.name for one in MUTANTS[:2]]
    with pytest.raises(SystemExit) as ended:
        cli.main(["--only", names[0], "--only", names[1]])
    assert ended.value.code == (0 if caught else 1)
    lines = capsys.readouterr().out.splitlines()
    assert lines[-1] == f"caught {2 if caught else 0} of 2"
    assert all(name in lines[position] for position, name in enumerate(names))


def test_a_resumed_run_tries_only_what_was_not_caught(tmp_path, monkeypatch):
    survivor, tried = MUTANTS[50], []

    async def one_survives(_, mutants, *rest):
        tried.extend(mutants)
        for one in mutants:
            rest[-1](Result(one, one is not survivor, "why", 0.1))

    monkeypatch.setattr(cli, "try_mutants", one_survives)
    for _ in range(2):
        with pytest.raises(SystemExit, match="1"):
            cli.main(["--resume", str(tmp_path / "caught")])
    assert tried == [*MUTANTS, survivor]


def test_the_shares_cover_every_mutant_once(capsys):
    for share in range(cli.SHARES):
        cli.main(["--list", "--share", f"{share:02x}c0ffee"])
    listed = [line.split()[0] for line in capsys.readouterr().out.splitlines()]
    assert sorted(listed) == sorted(one.name for one in MUTANTS)


def test_an_unknown_name_is_refused(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as ended:
        cli.main(["--only", "no-such-mutant"])
    assert ended.value.code == 2
    assert "no mutant no-such-mutant" in capsys.readouterr().err
