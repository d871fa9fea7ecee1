"""Draws a case from a seed, runs it, and has it judged."""

from __future__ import annotations

import difflib
import random
import textwrap
from collections.abc import Collection
from dataclasses import dataclass, fields

from tests.edit_search.oracle import edits
from tests.edit_search.oracle.generator import FEATURES, SETTINGS, Writer
from tests.edit_search.oracle.judge import Fault, faults
from tests.edit_search.oracle.ledger import Ledger, Release
from tests.edit_search.oracle.library import program_of, with_library
from tests.edit_search.oracle.trial import Case, Trial
from tests.edit_search.oracle.world import Service


def draw(seed: int, without: Collection[str] = ()) -> Case:
    """Each program uses a random half of the features, so that rare combinations occur too."""
    rng = random.Random(seed)
    features = [one for one in FEATURES if rng.random() < 0.5 and one not in without]
    writer = Writer(rng, features, is_plain=rng.random() < 0.2)
    program = writer.program()
    old = Release(with_library(program), SETTINGS)
    kind = rng.choice(edits.KINDS)
    kind = "none" if kind in without or rng.random() < 0.3 else kind
    edit, new = edits.draw(rng, kind, program, old)
    rate = rng.choice([0, 0.2, 0.3, 0.4])
    return Case(
        old,
        None if kind == "none" else new,
        edit,
        may_stop=kind not in edits.COMPATIBLE,
        services={label: _service(rng, rng.random() < rate) for label in writer.labels},
        deploy_at=rng.choice([None, 0, 1, 1, 2, 3, 5] if rate else [0, 1, 2]),
        kills=tuple(rng.sample(range(8), rng.choice([0, 0, 1, 2]))),
        crash_permille=rng.choice([0, 0, 50, 150]),
        seed=seed,
        is_eager=rng.random() < 0.3,
        approves=rng.random() < 0.7,
        retries=rng.random() < 0.8,
    )


def _service(rng: random.Random, fails: bool) -> Service:
    seconds = rng.choice([0, 0, 1, 1, 2, 3, 8])
    if not fails:
        return Service(seconds)
    failures = rng.choice([0, 1, 1, 1, 1, 2, 1_000])
    return Service(seconds, failures, is_down=not failures, loses_replies=rng.random() < 0.4)


@dataclass(frozen=True)
class Verdict:
    case: Case
    ending: str
    has_stopped: bool
    ledger: Ledger
    faults: list[Fault]

    def __str__(self) -> str:
        case = self.case
        plan = [one.name for one in fields(case) if one.name not in ("old", "new", "services")]
        services = [f"{label}: {one}" for label, one in case.services.items() if one != Service()]
        parts = {
            "faults": "\n".join(f"{one.kind}: {one.text}" for one in self.faults) or "none",
            "plan": "\n".join(
                [", ".join(f"{one}={getattr(case, one)}" for one in plan), *services]
            ),
            "program, with the edit marked": _diff(case),
            "ledger": f"{self.ledger}\n-- {self.ending}",
        }
        return "\n".join(f"{name}:\n{textwrap.indent(text, '  ')}" for name, text in parts.items())


def _diff(case: Case) -> str:
    old, new = (program_of(release).splitlines() for release in (case.old, case.new or case.old))
    return "\n".join(line for line in difflib.ndiff(old, new) if line[0] != "?")


async def run(case: Case) -> Verdict:
    trial = Trial(case)
    return await judged(case, trial, await trial.run())


async def judged(case: Case, trial: Trial, ending: str) -> Verdict:
    found = await faults(trial.ledger)
    if trial.stops and not case.may_stop:
        found.append(Fault("needless_stop", trial.stops[0]))
    if ending == "stuck":
        found.append(Fault("stuck", "the run has neither finished nor parked"))
    return Verdict(case, ending, bool(trial.stops), trial.ledger, found)
