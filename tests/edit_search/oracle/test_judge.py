"""The oracle finds the faults of 0.9.0's default rules, and those planted in a ledger."""

import ast
import json
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from tests.edit_search.oracle.judge import faults
from tests.edit_search.oracle.known_faults import KNOWN_FAULTS, program
from tests.edit_search.oracle.ledger import Action, Answer, Call, Execution, Observation, Outcome
from tests.edit_search.oracle.search import run
from tests.edit_search.oracle.trial import Case
from tests.edit_search.oracle.world import Service
from tests.support.old_build import LAST_COMMIT, ROOT, extract, why_missing

pytestmark = pytest.mark.timeout(600)

CORRECTED = {"a renamed field loses its value", "a timeout loses finished results"}
FAULTY = sorted(KNOWN_FAULTS.keys() - CORRECTED)

# The checkout comes last on the path, so that it supplies the oracle but not the product.
JUDGE_THE_RELEASE = f"""
import json, sys
sys.path.append({str(ROOT)!r})
from tests.edit_search.oracle.known_faults import KNOWN_FAULTS
from tests.edit_search.oracle.running import run_quietly
from tests.edit_search.oracle.search import run
from tests.edit_search.oracle.shrinking import shrink

async def main():
    found = dict()
    for name in sys.argv[1:]:
        found[name] = [await run(case) for case in KNOWN_FAULTS[name]]
    found["shrunk"] = [await shrink(found["a retry ships a refunded order"][0])]
    for name, verdicts in found.items():
        found[name] = [(one.ending, one.faults, one.case.old.source) for one in verdicts]
    print(json.dumps(found))

run_quietly(main())
"""


@pytest.fixture(scope="module")
def on_release(tmp_path_factory):
    """The ending, faults and source of each case, under the default rules of the last release."""
    if why := why_missing(LAST_COMMIT):
        pytest.skip(why)
    release = extract(LAST_COMMIT, tmp_path_factory.mktemp("release"))
    # It only computes, and at a low priority, so a busy machine stretches it many times over.
    printed = release.run("-c", JUDGE_THE_RELEASE, *FAULTY, timeout_s=540)
    return json.loads(printed.splitlines()[-1])


@pytest.mark.slow
@pytest.mark.parametrize("name", FAULTY)
def test_a_fault_of_the_default_rules_is_found(on_release, name):
    (ending, found, _), (_, in_control, _) = on_release[name]
    assert ending == "completed"
    assert found
    assert not in_control


@pytest.mark.parametrize("module", ["judge", "reference", "context", "ledger", "library"])
def test_the_oracle_imports_nothing_of_the_product(module):
    tree = ast.parse(Path(__file__).with_name(f"{module}.py").read_text("utf-8"))
    names = [node.module for node in ast.walk(tree) if isinstance(node, ast.ImportFrom)]
    names += [one.name for node in tree.body if isinstance(node, ast.Import) for one in node.names]
    own = [
        f"tests.edit_search.oracle.{one}" for one in ("reference", "context", "ledger", "library")
    ]
    assert {name.partition(".")[0] for name in names if name not in own} <= sys.stdlib_module_names


ORDER = program(
    """
    finished = []

    async def search(label):
        finished.append(await ctx.step(ask, label))

    await asyncio.gather(search("slow"), search("quick"))
    receipts = [await ctx.step(charge, "card") for _ in range(2)]
    await ctx.send("outbox", "paid")
    return [*finished, *receipts, await ctx.call(child, "a"), await ctx.wait("go")]
    """,
    child='return await ctx.step(ask, "inner")',
)


def find(ledger, kind, text):
    return [one for one in ledger.of_type(kind) if text in str(one.call)]


def swap_first_observations(ledger):
    quick, slow = (
        ledger.entries.index(find(ledger, Observation, label)[0]) for label in ("quick", "slow")
    )
    answer = ledger.entries.pop(ledger.entries.index(find(ledger, Answer, "slow")[0]))
    ledger.entries[quick:slow] = [answer, *reversed(ledger.entries[quick:slow])]


def change_an_answer(ledger):
    find(ledger, Answer, "slow")[0].outcome = Outcome("another answer")


def change_a_childs_answer(ledger):
    find(ledger, Answer, "inner")[0].outcome = Outcome("another answer")


def change_the_stored_result(ledger):
    ledger.result.reverse()


def run_a_step_twice(ledger):
    answer = find(ledger, Answer, "quick")[0]
    ledger.entries.insert(ledger.entries.index(answer), replace(answer, outcome=Outcome("lost")))


def add_a_call(ledger):
    ledger.of_type(Execution)[-1].calls.append(Call("step", "extra"))


def act_twice(ledger):
    action = ledger.of_type(Action)[0]
    ledger.entries.insert(ledger.entries.index(action), replace(action, outcome=Outcome("lost")))


def act_without_a_call(ledger):
    action = ledger.of_type(Action)[0]
    ledger.entries.append(replace(action, call=Call("once", "extra"), outcome=Outcome("lost")))


def share_a_receipt(ledger):
    first, second = find(ledger, Answer, "card")
    second.outcome = Outcome(first.outcome.value)


def send_twice(ledger):
    ledger.received.update(ledger.received)


def invent_a_signal(ledger):
    ledger.signals.clear()


PLANTED = {
    swap_first_observations: "other_result",
    change_an_answer: "other_result",
    change_a_childs_answer: "other_result",
    change_the_stored_result: "other_result",
    run_a_step_twice: "lost_outcome",
    add_a_call: "other_calls",
    act_twice: "repeated_action",
    act_without_a_call: "stray_action",
    share_a_receipt: "shared_receipt",
    send_twice: "stray_action",
    invent_a_signal: "wrong_reply",
}


@pytest.mark.slow
@pytest.mark.parametrize("plant", PLANTED)
async def test_a_planted_fault_is_found(plant):
    verdict = await run(Case(ORDER, services={"slow": Service(seconds=1)}))
    assert (verdict.ending, verdict.faults) == ("completed", [])
    plant(verdict.ledger)
    assert PLANTED[plant] in [fault.kind for fault in await faults(verdict.ledger)]


async def test_only_a_crash_excuses_a_step_that_ran_twice():
    case = Case(program('await ctx.step(ask, "a")'), crash_permille=400, seed=1)
    verdict = await run(case)
    assert len(verdict.ledger.of_type(Answer)) > 1
    assert not verdict.faults
    for execution in verdict.ledger.of_type(Execution):
        execution.crashes = 0
    assert {fault.kind for fault in await faults(verdict.ledger)} == {"lost_outcome"}


async def test_a_run_that_stops_without_a_change_has_a_fault():
    case, _ = KNOWN_FAULTS["an effect's key answers for another amount"]
    renamed = replace(case.old, source=case.old.source.replace('key="payout"', 'key="new"'))
    verdict = await run(replace(case, new=renamed, may_stop=False))
    assert [fault.kind for fault in verdict.faults] == ["needless_stop"]


async def test_a_run_that_never_ends_has_a_fault():
    verdict = await run(Case(program('await ctx.wait("never")')))
    assert [fault.kind for fault in verdict.faults] == ["stuck"]


@pytest.mark.slow
def test_shrinking_keeps_the_fault_and_drops_the_rest(on_release):
    ((_, found, source),) = on_release["shrunk"]
    assert found
    assert "'refund'" in source
    assert "'card'" not in source
