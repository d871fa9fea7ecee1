"""Lists the cases of the search, and runs them.

A case is a program, the people's answer to approvals, a stop and an edit. Its name joins the four:
`corpus.refund_with_limit/reject/suspend0/raise:3.8`."""

from __future__ import annotations

import ast
import difflib
import functools
import random
import textwrap
from collections.abc import AsyncIterator, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from tests.edit_search import documented, edits, generated
from tests.edit_search.judge import Evidence, Fault, faults
from tests.edit_search.ledger import Ledger
from tests.edit_search.programs import Program, declaration, definitions, extract
from tests.edit_search.source import can_be_imported, instrument
from tests.edit_search.trial import NEVER, Stop, Trial

GENERATED = 12
# A fresh run of these is wrong if one key answers for two calls.
_CORRECTIONS = {
    "loop_with_one_key": {
        "expected": '["<receipt order-a>","<receipt order-b>"]',
        "may_fail": True,
    },
    "steps_with_one_key": {"expected": '["<why>","<how>"]'},
}


def _corpus() -> Iterator[Program]:
    tree = ast.parse(Path(__file__).with_name("corpus.py").read_text("utf-8"))
    used = {node.id for node in ast.walk(tree) if isinstance(node, ast.Name)}
    defined = definitions(tree.body)
    for name, node in defined.items():
        if declaration(node) and name not in used:
            program = Program(f"corpus.{name}", extract(name, defined), name)
            yield replace(program, **_CORRECTIONS.get(name, {}))


@functools.cache
def programs() -> dict[str, Program]:
    found = [*_corpus(), *documented.programs(), *map(generated.program, range(GENERATED))]
    return {program.name: program for program in found}


@dataclass(frozen=True)
class Verdict:
    case: str
    stop: Stop
    original: str
    edited: str
    ledger: Ledger
    faults: list[Fault]

    def __str__(self) -> str:
        parts = {
            "faults": "\n".join(f"{one.kind}: {one.text}" for one in self.faults) or "none",
            "stop": f"{self.stop} {self.stop.where}",
            "source, with the edit marked (step@N is the call on line N)": _diff(self),
            "ledger": str(self.ledger),
        }
        sections = (f"  {name}:\n{textwrap.indent(text, '    ')}" for name, text in parts.items())
        return "\n".join([self.case, *sections])


def _diff(verdict: Verdict) -> str:
    lines, number = [], 0
    for line in difflib.ndiff(verdict.original.splitlines(), verdict.edited.splitlines()):
        number += line[0] in " -"
        if line[0] != "?" and line[1:].strip():
            lines.append(f"{'' if line[0] == '+' else number:>3} {line}")
    return "\n".join(lines)


class Search:
    """The cases of one program. It keeps the fresh runs, which many cases share."""

    def __init__(self, program: Program) -> None:
        self.program = program
        self.answers = ("approve", "reject") if "ctx.approve" in program.text else ("approve",)
        self._releases: dict[str, tuple[str, str] | None] = {}
        self._fresh: dict[tuple[str, str], tuple[Ledger, list[Stop]]] = {}

    @functools.cached_property
    def edits(self) -> list[str]:
        return edits.names(self.program.text, self.program.handler)

    def _release(self, edit: str) -> tuple[str, str] | None:
        """Return the edited source, without and with probes."""
        if edit not in self._releases:
            tree = edits.apply(self.program.text, self.program.handler, edit)
            self._releases[edit] = tree and (ast.unparse(tree), instrument(tree))
        return self._releases[edit]

    async def fresh_run(self, answer: str, edit: str = "none") -> tuple[Ledger, list[Stop]]:
        text = self._release(edit)[1]
        if (answer, text) not in self._fresh:
            trial = Trial(self.program, answer)
            self._fresh[answer, text] = await trial.run(text), trial.stops
        return self._fresh[answer, text]

    async def stops(self, answer: str) -> list[Stop]:
        return (await self.fresh_run(answer))[1]

    async def is_deployable(self, answer: str, edit: str) -> bool:
        """Return whether the edited program works by itself. Nobody would deploy it otherwise."""
        if (release := self._release(edit)) is None or not can_be_imported(release[1]):
            return False
        original, _ = await self.fresh_run(answer)
        edited, _ = await self.fresh_run(answer, edit)
        is_rejected = "ApprovalRejectedError" in edited.result
        is_same = (edited.ending, edited.result) == (original.ending, original.result)
        return edited.ending == "completed" or is_rejected or is_same

    async def run(self, answer: str, stop: Stop, edit: str) -> Verdict:
        program = self.program
        (original, old), (edited, new) = self._release("none"), self._release(edit)
        ledger = await Trial(program, answer, stop).run(old, new, moves_clock=edit == "clock")
        evidence = Evidence(
            trial=ledger,
            original=(await self.fresh_run(answer))[0],
            edited=(await self.fresh_run(answer, edit))[0],
            approved=(await self.fresh_run("approve"))[0],
            is_edited=new != old,
            moves_clock=edit == "clock",
            expected=program.expected,
            may_fail=program.may_fail,
        )
        case = f"{program.name}/{answer}/{stop}/{edit}"
        return Verdict(case, stop, original, edited, ledger, faults(evidence))

    async def everything(self, kinds: Sequence[str] = ()) -> AsyncIterator[Verdict]:
        """Run all cases, or those with these kinds of stops."""
        for answer in self.answers:
            yield await self.run(answer, NEVER, "none")
            stops = [stop for stop in await self.stops(answer) if stop.kind in kinds or not kinds]
            for edit in self.edits if stops else ():
                if await self.is_deployable(answer, edit):
                    for stop in stops:
                        yield await self.run(answer, stop, edit)


async def run_case(case: str) -> Verdict:
    name, answer, stop, edit = case.split("/")
    search = Search(programs()[name])
    stops = {str(one): one for one in (NEVER, *await search.stops(answer))}
    if stop not in stops:
        raise LookupError(f"{name} has no stop {stop}. It has {', '.join(stops)}.")
    if not await search.is_deployable(answer, edit):
        raise LookupError(f"The edit {edit} does not apply to {name}, or breaks it.")
    return await search.run(answer, stops[stop], edit)


async def sample(chosen: Sequence[Program], size: int, seed: int = 0) -> AsyncIterator[Verdict]:
    """Run `size` random cases, taking the programs in turn.

    Crash points outnumber the other stops, so the kind of stop is drawn first."""
    rng = random.Random(seed)
    searches = [Search(program) for program in chosen]
    rng.shuffle(searches)
    for number in range(size):
        search = searches[number % len(searches)]
        answer = rng.choice(search.answers)
        stops = await search.stops(answer)
        kind = rng.choice(sorted({stop.kind for stop in stops}))
        stop = rng.choice([stop for stop in stops if stop.kind == kind])
        edit = rng.choice(edits.UNEDITED if rng.random() < 0.1 else search.edits)
        while not await search.is_deployable(answer, edit):
            edit = rng.choice(search.edits)
        yield await search.run(answer, stop, edit)
