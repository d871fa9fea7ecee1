"""Compiles the model into Spin's verifier, runs one search with it, and reads its report."""

from __future__ import annotations

import re
import shutil
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

from scripts.lib.check_model.searches import PROGRESS, SAFETY, Search

MODEL = Path(__file__).resolve().parents[3] / "tests/model/membership.pml"
_HASH_TABLE = "-w22"  # 2^22 slots at first; Spin adds more as it needs them
_INCOMPLETE = re.compile(r"max search depth too small|-DMEMLIM bound|out of memory|not completed")


class VerifierError(Exception):
    """The verifier could not be built."""


@dataclass(frozen=True)
class Result:
    """The outcome of a search. `problem` says why it proves nothing, if so. `steps` lead to the
    violation of the property `violated`."""

    search: Search
    states: int
    duration_s: float
    violated: str | None = None
    steps: tuple[str, ...] = ()
    problem: str | None = None

    @property
    def failure(self) -> str | None:
        """Why the search did not end as it must, or None."""
        if self.problem:
            return self.problem
        if self.violated:
            return None if self.violated in self.search.violates else f"{self.violated} is violated"
        return "no counterexample was found" if self.search.without else None


class Verifier:
    """A verifier in `folder`. A search stops, and fails, if it needs more than `memory_mb`."""

    def __init__(self, folder: Path, *, memory_mb: int, optimization: int) -> None:
        for program in ("spin", "gcc"):
            if shutil.which(program) is None:
                raise VerifierError(
                    f"{program} was not found on PATH. Install it, for example with "
                    f"`apt-get install {program}`."
                )
        self._folder = folder
        shutil.copy(MODEL, folder)
        self._build("spin", "-a", MODEL.name)
        # All steps share the same variables, so partial order reduction would save nothing.
        options = ("-DSAFETY", "-DNOREDUCE", "-DNOFAIR", f"-DMEMLIM={memory_mb}")
        self._build("gcc", "-w", f"-O{optimization}", *options, "-o", "pan", "pan.c")

    def _build(self, *command: str) -> None:
        done = self._run(command)
        if done.returncode:
            raise VerifierError(f"{command[0]} failed with code {done.returncode}:\n{done.stdout}")

    def _run(
        self, command: tuple[str, ...], environment: dict[str, str] | None = None
    ) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            command,
            cwd=self._folder,
            env=environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )

    def run(self, search: Search, *, max_depth: int = 1_000) -> Result:
        """Visit every state within the bounds, or stop at the first violation."""
        settings = {name: str(value) for name, value in search.settings.items()}
        began = time.monotonic()
        done = self._run(("./pan", "-n", _HASH_TABLE, f"-m{max_depth}"), settings)
        duration_s, report = time.monotonic() - began, done.stdout
        stored = re.search(r"^ *([\d.e+]+) states, stored", report, re.MULTILINE)
        states = int(float(stored[1])) if stored else 0
        violation = re.search(r"assertion violated (\w+) \(at depth", report)
        if violation and violation[1] in SAFETY + PROGRESS:
            replay = self._run(("./pan", _HASH_TABLE, "-r", "-S"), settings).stdout
            steps = tuple(re.findall(r"^n\d .*", replay, re.MULTILINE))
            return Result(search, states, duration_s, violation[1], steps)
        problem = None
        if error := re.search(r"^pan:\d+: (.*)", report, re.MULTILINE):
            problem = f"the model is faulty: {error[1]}"
        elif limit := _INCOMPLETE.search(report):
            problem = f"the search is incomplete: {limit[0]}"
        elif done.returncode or not states or "errors: 0\n" not in report:
            problem = f"the verifier ended with code {done.returncode}: {report[-200:].strip()}"
        return Result(search, states, duration_s, problem=problem)
