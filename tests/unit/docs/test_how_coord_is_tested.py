"""docs/reference/how-coord-is-tested.md covers every guarantee, with commands that are valid."""

from __future__ import annotations

import re
import shlex
import tomllib
from pathlib import Path

import pytest
from typer.main import get_command
from typer.testing import CliRunner

from chaos.cli import app
from chaos.run.schedule import parse_specs
from chaos.sim.plan import PROFILES, RAFT, SWARM
from chaos.workloads import WORKLOADS

ROOT = Path(__file__).resolve().parents[3]
PAGE = (ROOT / "docs/reference/how-coord-is-tested.md").read_text("utf-8")
CHAOS_COMMANDS = sorted(set(re.findall(r"(?:^|`)chaos (\w[^`\n]*)", PAGE, re.M)))


def guarantees(page: str) -> list[str]:
    """Return the first column of the table of guarantees, without links and full stops."""
    rows = page.split("| Guarantee |")[1].split("\n\n", maxsplit=1)[0].splitlines()[2:]
    return [re.sub(r"\[|\]\(.*?\)", "", row.split("|")[1]).strip(" .") for row in rows]


def check_chaos_command(line: str) -> None:
    name, *arguments = shlex.split(line, comments=True)
    options = get_command(app).commands[name].make_context(name, arguments).params
    if name == "run":
        assert set(options["workload"].split(",")) <= set(WORKLOADS), line
        parse_specs(options["nemesis"])
    if name == "sim":
        assert options["profile"] in {"", RAFT, SWARM, *PROFILES}, line


def test_every_guarantee_has_a_row() -> None:
    promised = guarantees((ROOT / "docs/reference/guarantees.md").read_text("utf-8"))
    attacked = tuple(guarantees(PAGE))
    assert promised
    assert [one for one in promised if not one.startswith(attacked)] == []


def test_the_chaos_commands_are_valid() -> None:
    assert len(CHAOS_COMMANDS) > 10
    for line in CHAOS_COMMANDS:
        check_chaos_command(line)


@pytest.mark.parametrize(
    "line",
    ["gone", "sim --gone", "sim --profile gone", "run --workload gone", "run --nemesis kill:gone"],
)
def test_an_outdated_command_is_found(line: str) -> None:
    with pytest.raises(Exception, match="gone"):
        check_chaos_command(line)


def test_the_files_and_modules_exist() -> None:
    paths = re.findall(r"\b(?:tests|scripts)/[\w/.-]+", PAGE)
    for module in re.findall(r"python -m ([\w.]+)", PAGE):
        path = module.replace(".", "/")
        paths.append(f"{path}/__main__.py" if (ROOT / path).is_dir() else f"{path}.py")
    assert paths
    assert [path for path in paths if not (ROOT / path).exists()] == []


def test_the_extras_exist() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    named = ",".join(re.findall(r"`\.\[(.+?)\]`", PAGE)).split(",")
    assert set(named) <= set(project["optional-dependencies"])


@pytest.mark.slow
def test_the_example_shows_a_defect_of_pysyncobj() -> None:
    (line,) = (one for one in CHAOS_COMMANDS if "--engine stock" in one)
    result = CliRunner().invoke(app, [*shlex.split(line, comments=True), "--jobs", "1"])
    assert result.exit_code == 1, result.output
    assert "B1" in result.output
