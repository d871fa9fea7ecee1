"""Workers move to another version of Python, which compiles the same source to other bytecode."""

import runpy

import pytest

from agentnode.replay.default import hints, stamps
from agentnode.replay.default.program import program_of
from agentnode.replay.journal.source import source_mark
from tests.support.edited_files import EditedApp


@pytest.fixture
async def app(cluster, tmp_path):
    return EditedApp(cluster, tmp_path)


@pytest.fixture
def old_python():
    """Change every digest of bytecode until the test calls `undo`."""

    def salted(function):
        return lambda code: hints.digest(function(code), 4)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(stamps, "PYTHON", "0A00")
        patch.setattr(hints, "_codes", {})
        patch.setattr(hints, "_behavior", salted(hints._behavior))
        patch.setattr(hints, "_shape", salted(hints._shape.__wrapped__))
        yield patch


@pytest.fixture(params=["with stamps", "as release 0.5.0"])
def any_release(request, old_python):
    if request.param != "with stamps":
        old_python.setattr(stamps, "stamp_of", lambda _: "")
    return old_python


LAMBDAS = """
    @task
    async def work(ctx: Context):
        first = await ctx.step(lambda: ask('outline'))
        second = await ctx.step(lambda: ask('title'))
        await ctx.send('log', outside('now'))
        await ctx.wait('go')
        return first, second

    @task
    async def other():
        return 'other'
"""
PAID = ["ask outline", "ask title"]


async def test_unchanged_code_neither_pays_nor_sends_again(app, any_release):
    app.outside["now"] = "2030-01-01"
    await app.start(LAMBDAS)
    any_release.undo()
    app.outside["now"] = "2030-01-02"
    await app.deploy()
    await app.signal()
    assert (await app.result(), app.ledger) == (["outline 1", "title 2"], PAID)
    assert (await app.cluster.client.mailboxes.send("log", "next")).offset == 2


@pytest.mark.parametrize("edit", [("'other'", "'another'"), ("first, second", "[first, second]")])
async def test_lambdas_keep_their_outcomes_if_other_code_is_edited_too(app, old_python, edit):
    await app.start(LAMBDAS)
    old_python.undo()
    await app.deploy(*edit)
    await app.signal()
    assert (await app.result(), app.ledger) == (["outline 1", "title 2"], PAID)


async def test_an_inserted_lambda_does_not_get_the_outcome_of_another(app, any_release):
    await app.start(LAMBDAS)
    any_release.undo()
    await app.deploy("first = ", "await ctx.step(lambda: ask('plan'))\n    first = ")
    await app.signal()
    assert "step '<lambda>'" in await app.parked()
    assert app.ledger == PAID


async def test_an_edit_in_another_file_is_noticed(app, old_python, tmp_path):
    helper = tmp_path / "helper.py"
    helper.write_text("def greeting():\n    return 'Hi'\n")
    await app.start(f"""
        import runpy
        greeting = runpy.run_path({str(helper)!r})['greeting']

        @task
        async def work(ctx: Context):
            await ctx.send('log', greeting())
            await ctx.wait('go')
    """)
    old_python.undo()
    helper.write_text("def greeting():\n    return 'Hello'\n")
    await app.deploy()
    await app.signal()
    assert "step 'send' in work has other arguments" in await app.parked()


async def test_a_retry_does_not_give_a_lambda_the_outcome_of_a_fallback(app, any_release):
    await app.start("""
        def reserve():
            assert outside('is_up')

        @agent.task(retry=Retry(2, backoff_initial_ms=100_000, backoff_max_ms=100_000))
        async def work(ctx: Context):
            results = await asyncio.gather(ctx.step(reserve), return_exceptions=True)
            if results[0]:
                await ctx.step(lambda: act('apologize'))
                raise results[0]
            return await ctx.step(lambda: act('ship'))
    """)
    any_release.undo()
    app.outside["is_up"] = True
    await app.deploy()
    await app.cluster.advance(200)
    assert (await app.result(), app.ledger) == ("did ship", ["apologize", "ship"])


BRANCHES = """
    class Model:
        def __init__(self, name):
            self.name = name

        def answer(self):
            return act(self.name)

    @task
    async def work(ctx: Context):
        async def branch(model):
            await asyncio.sleep(outside(model.name, 1))
            return await ctx.step(model.answer)

        found = await asyncio.gather(branch(Model('a')), branch(Model('b')))
        await ctx.wait('go')
        return found
"""


async def test_branches_that_arrive_in_another_order_keep_their_outcomes(app, any_release):
    app.outside["b"] = 2
    await app.start(BRANCHES)
    any_release.undo()
    app.outside["a"] = 3
    await app.deploy()
    await app.signal()
    assert (await app.result(), app.ledger) == (["did a", "did b"], ["a", "b"])


async def test_a_branch_that_had_no_outcome_does_not_get_that_of_another(app, any_release):
    app.outside["b"] = 1_000
    await app.start(BRANCHES)
    any_release.undo()
    app.outside.update(a=3, b=1)
    await app.deploy()
    await app.signal()
    assert (await app.result(), app.ledger) == (["did a", "did b"], ["a", "b"])


async def test_the_bound_object_also_selects_the_outcome_of_an_edited_method(app):
    app.outside["b"] = 2
    await app.start(BRANCHES)
    app.outside["a"] = 3
    await app.deploy("act(self.name)", "act(str(self.name))", ".name, 1)", ".name, 1.0)")
    await app.signal()
    assert (await app.result(), app.ledger) == (["did a", "did b"], ["a", "b"])


VARIED = '''
import dataclasses

LIMIT = 3

class Unit:
    def __str__(self): return "kg"

@dataclasses.dataclass
class Row:
    size: int = 0
    unit: Unit | None = None

    def label(self, width: int = 4) -> str:
        """A docstring."""
        return f"{self.size:>{width}} {self.unit!r}\\N{SNOWMAN}"

async def work(ctx, *, sizes=(1, 2)):
    try:
        rows = [Row(one) for one in sizes if one in {1, 2, LIMIT}]
        return {row.label(): await ctx.step(lambda: -row.size) for row in rows}
    except* ValueError:
        pass
'''


def test_every_version_of_python_computes_the_same_stamp(tmp_path):
    (file := tmp_path / "varied.py").write_text(VARIED)
    stamp = program_of(source_mark(runpy.run_path(str(file))["work"], "1")).stamp
    assert stamp == stamps.PYTHON + "3999D913"


LATE_BRANCH = """
    async def inner(ctx):
        return await ctx.step(ask, 'idea')

    async def outer(ctx):
        await asyncio.sleep(1)
        return await asyncio.create_task(inner(ctx))

    @task
    async def work(ctx: Context):
        other = asyncio.create_task(outer(ctx))
        await ctx.step(asyncio.sleep, 2)
        own = await ctx.step(ask, 'idea')
        found = await other, own
        await ctx.wait('go')
        return found
"""


async def test_a_branch_that_starts_late_keeps_its_outcome(app, old_python):
    await app.start(LATE_BRANCH)
    old_python.undo()
    await app.deploy()
    await app.signal()
    assert await app.result() == ["idea 1", "idea 2"]
