"""The edit search finds no fault in today's code.

The release gate also runs the long tests that are marked as slow."""

import ast
from fnmatch import fnmatchcase

import pytest

from tests.edit_search import documented, edits
from tests.edit_search.search import Search, programs, sample
from tests.edit_search.source import remove_files

# An edit can delete the statement that awaits a call.
pytestmark = pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")


@pytest.fixture(autouse=True, scope="module")
def _files():
    yield
    remove_files()


async def assert_no_faults(verdicts):
    faulty = [verdict async for verdict in verdicts if verdict.faults]
    cases = "\n".join(verdict.case for verdict in faulty)
    assert not faulty, f"{faulty[0]}\n\nRun one with `python -m tests.edit_search CASE`:\n{cases}"


@pytest.mark.slow
@pytest.mark.long
async def test_a_few_cases_have_no_fault():
    corpus = [one for name, one in programs().items() if name.startswith("corpus.")]
    await assert_no_faults(sample(corpus, len(corpus)))


@pytest.mark.slow
@pytest.mark.parametrize("size", [15, pytest.param(250, marks=pytest.mark.long)])
async def test_a_sample_has_no_fault(size):
    await assert_no_faults(sample(list(programs().values()), size))


@pytest.mark.long
@pytest.mark.timeout(3_600)
@pytest.mark.parametrize("name", programs())
async def test_no_case_has_a_fault(name):
    await assert_no_faults(Search(programs()[name]).everything())


@pytest.mark.slow
async def test_every_program_completes_if_nothing_stops_it():
    for program in programs().values():
        ledger, _ = await Search(program).fresh_run("approve")
        assert ledger.ending == "completed" or program.may_fail, (
            f"{program.name}: {ledger}\nA handler of a guide or an example may need arguments or "
            f"stand-ins in {documented.__file__}."
        )


def test_the_programs_come_from_guides_examples_and_the_generator():
    assert {"tutorial.report", "desk.refund", "generated.0"} <= programs().keys()


@pytest.mark.parametrize(
    ("edit", "expected"),
    [
        ("rename:pay", "ctx.once(new_pay, order, key='refund')"),
        ("rename:dollars", "if new_dollars > LIMIT"),
        ("raise:*", "LIMIT = 200"),
        ("flip:*", "if not dollars > LIMIT"),
        ("rekey:*", "key='new-' + 'refund'"),
        ("lambda:*", "ctx.once(lambda: pay(order), key='refund')"),
        ("delete:*", "dollars = 150 pass return"),
        ("swap:*", "key='refund') if dollars"),
        ("add-effect:*", "key='added') return await ctx.once(pay"),
        ("delete:*+rename-variables", "new_dollars = 150 pass return"),
    ],
)
def test_an_edit_changes_the_source(edit, expected):
    program = programs()["corpus.refund_with_limit"]
    names = [name for name in Search(program).edits if fnmatchcase(name, edit)]
    trees = filter(None, (edits.apply(program.text, program.handler, name) for name in names))
    assert expected not in " ".join(program.text.split())
    assert any(expected in " ".join(ast.unparse(tree).split()) for tree in trees)
