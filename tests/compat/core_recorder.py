"""Records how the core of a release behaves, so that its rules stay tested without its program.

    python -m tests.compat.core_recorder RELEASE [PYTHON]

The archives in data/core/ must never be recorded again. Each has:

    0/ and 231/      a random log, without a snapshot and with one at that index (`log_tool.py`)
    log.json         the replies and digests of its entries, and what the load contains
    scenarios.json   for each of the release's scenario files, the start of each step's digest
"""

from __future__ import annotations

import json
import sys
import tarfile
import tempfile
from dataclasses import dataclass, replace
from pathlib import Path

from tests.support.old_build import RELEASES, SCENARIOS, Build, extract

DATA = Path(__file__).with_name("data") / "core"
IMPORT_TOOL = f"import sys; sys.path.append({str(Path(__file__).parent)!r}); import log_tool"
SEED, ENTRIES, SNAPSHOT_INDEX = 1, 380, 231
# A difference can hide behind so short a digest once in 65,536 steps, but it lasts for many steps.
_DIGEST_LENGTH = 4

# Each build runs this with its own test support.
_RUN_SCENARIOS = """
import json, pathlib, sys
from coord.core.machine import Machine
from tests.support.core_scenario import CoreScenario
from tests.support.scenario_files import read_scenarios

CoreScenario._check = lambda self, before: None
level = int(sys.argv[3])
if level >= 8:  # scenarios start at the highest level of their release; those of 0.2.0 at level 0
    from tests.support.core_machine import LIMITS, new_machine
    new_machine.__defaults__ = (LIMITS, level)
digests = {}
for path in sorted(pathlib.Path(sys.argv[1]).glob(sys.argv[2])):
    for scenario in read_scenarios(path):
        runner = CoreScenario()
        if level < 8:
            runner.machine = Machine()
        for step in scenario.steps:
            runner.run(step.command)
            digests.setdefault(path.name, []).append(runner.machine.digest())
print(json.dumps(digests))
"""

Found = dict[str, dict[str, str]]
Digests = dict[str, list[str]]


@dataclass(frozen=True, slots=True)
class Log:
    """`found`: what each entry gave in the build that wrote it. `snapshots`: their indexes."""

    folder: Path
    level: int
    snapshots: list[int]
    found: Found
    counts: dict[str, int]

    @classmethod
    def read(cls, folder: Path) -> Log:
        return cls(folder, **json.loads((folder / "log.json").read_text()))


def write_log(
    build: Build, folder: Path, level: int, seed: int, entries: int, *snapshots: int
) -> Log:
    """Let a build write a random log at a feature level."""
    arguments = ["record", *map(str, (folder, seed, entries, level, *snapshots))]
    printed = build.run("-c", f"{IMPORT_TOOL}; log_tool.main(iter({arguments}))", timeout_s=600)
    told = json.loads(printed) | {"level": level, "snapshots": snapshots}
    (folder / "log.json").write_text(json.dumps(told))
    return Log.read(folder)


def run_scenarios(build: Build, of: Build, files: str = "*.txt", change: str = "") -> Digests:
    """Run the scenarios of one build in another, after the code in `change`."""
    arguments = (str(of.root / SCENARIOS), files, str(of.level))
    found = json.loads(build.run("-c", change + _RUN_SCENARIOS, *arguments, timeout_s=600))
    return {file: [one[:_DIGEST_LENGTH] for one in digests] for file, digests in found.items()}


def unpack(release: str, folder: Path) -> Path:
    with tarfile.open(DATA / f"{release}.tar.xz") as archive:
        archive.extractall(folder, filter="data")
    return folder


def main(release: str, python: str = sys.executable) -> None:
    with tempfile.TemporaryDirectory() as temporary:
        build = replace(extract(RELEASES[release], Path(temporary, "build")), python=python)
        out = Path(temporary, "out")
        write_log(build, out, build.level, SEED, ENTRIES, SNAPSHOT_INDEX)
        if build.level:  # 0.1.0 is extracted without scenarios
            (out / "scenarios.json").write_text(json.dumps(run_scenarios(build, build)))
        with tarfile.open(DATA / f"{release}.tar.xz", "x:xz", preset=9) as archive:
            for path in sorted(out.iterdir()):
                archive.add(path, path.name)


if __name__ == "__main__":
    main(*sys.argv[1:])
