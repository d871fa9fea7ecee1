"""The verdict of `agentnode check` is what a worker then does."""

import itertools

import pytest

from agentnode.offline.keeping import keep
from agentnode.offline.text import check_json, check_text
from coord.client import TaskState
from tests.support.edited_files import EditedApp
from tests.support.offline import checked, replayed

APP = """
agent = Agent(record_inputs=True)
task = agent.task(retry=Retry(1), retention_ms=days(1))

async def review(text: str) -> str:
    return model(text)

async def ship() -> str:
    current_context().idempotency_key
    if outside("down"):
        raise ConnectionError("the carrier is down")
    return act("ship")

async def outer() -> str:
    await current_context().once(pay, "inner", key="inner")
    with current_context().retrying(Retry(3, backoff_initial_ms=hours(1))):
        return await current_context().step(ship)

@task
async def child(text: str) -> str:
    await current_context().wait("never", timeout_ms=hours(1)) if text == "slow" else None
    return text

@task
async def work(ctx: Context) -> str:
    draft = await ctx.step(ask, "brief")
    await asyncio.gather(ctx.step(ask, "left"), ctx.step(review, "right"))
    await ctx.once(pay, "order", key="pay")
    await ctx.call(child, "quick")
    PAUSE
    return draft
"""
PAUSES = {
    "signal": 'await ctx.wait("go")',
    "approval": 'await ctx.approve("send", draft)',
    "sleep": "await ctx.sleep(hours(1))",
    "child": 'await ctx.call(child, "slow")',
    "nested": "await ctx.step(outer)",
    "race": 'await asyncio.gather(ctx.wait("go"), ctx.sleep(hours(1)))',
    "backoff": "with ctx.retrying(Retry(3, backoff_initial_ms=hours(1))): await ctx.step(ship)",
    "dead": "await ctx.step(ship)",
}
# The replacements, and the verdict.
EDITS = {
    "nothing": ((), "continue"),
    "a step's body": (("return model(text)", "return model(text * 2)"), "continue"),
    "a later step": (("return draft", 'return await ctx.step(ask, "more")'), "continue"),
    "an argument": (('"brief"', '"friendly"'), "parked"),
    "two arguments": (('"brief"', '"friendly"', '"right"', '"east"'), "parked"),
    "a renamed step": (("review", "moderate"), "parked"),
    "an added step": (
        (
            '    await ctx.once(pay, "o',
            '    await ctx.step(ask, "new")\n    await ctx.once(pay, "o',
        ),
        "parked",
    ),
    "a removed branch": ((', ctx.step(review, "right")', ""), "parked"),
    "a removed effect": (('await ctx.once(pay, "order", key="pay")', "pass"), "parked"),
    "an effect's key": (('key="pay"', 'key="charge"'), "parked"),
    "an effect's data": (('"order"', '"other"'), "parked"),
    "a child's argument": (('"quick"', '"fast"'), "parked"),
    "an early return": (
        ('    await ctx.call(child, "q', '    return ""\n    await ctx.call(child, "q'),
        "parked",
    ),
    "an exception": (
        ('    await ctx.call(child, "q', '    1 / 0\n    await ctx.call(child, "q'),
        "parked",
    ),
    "a removed pause": (("PAUSE", "pass"), "parked"),
}
QUICK = {
    ("two arguments", "nested", True),  # a worker has already parked it
    *[(edit, "signal", EDITS[edit][1] == "parked") for edit in EDITS],
    *[("a removed pause", pause, False) for pause in PAUSES if pause != "nested"],
    *[("nothing", pause, False) for pause in ("backoff", "dead")],
}
CASES = [
    pytest.param(*case, marks=() if case in QUICK else pytest.mark.long)
    for case in itertools.product(EDITS, PAUSES, [False, True])
]


async def started(cluster, folder, pause, *, source=APP):
    app = EditedApp(cluster, folder)
    app.outside["down"] = True
    await app.start(source.replace("PAUSE", PAUSES[pause]))
    return app


async def continued(app, pause):
    """Let the new worker have the run, and return the verdict that describes what it does."""
    app.outside.clear()
    task = await app.tasks.get(app.task.task_id)
    if task.state is TaskState.DEAD:
        await app.tasks.retry(task.task_id)
    elif pause == "approval":
        await app.task.decide("send")
    else:
        await app.task.signal("go")
    for child in task.relatives.children:
        if not child.finished:
            await app.tasks.signal(child.id, "never")
    await app.cluster.advance(
        hours=2 if pause in ("sleep", "race", "backoff", "nested") else 0, seconds=30
    )
    task = await app.tasks.get(task.task_id)
    return "parked" if task.parked else {"completed": "continue", "dead": "failed"}[str(task.state)]


def verdict_of(report):
    groups = [*report.groups.values(), *report.dead.groups.values()]
    return next((one.verdict for one in groups if one.type == "work"), "continue")


@pytest.mark.slow
@pytest.mark.parametrize(("edit", "pause", "keeps"), CASES)
async def test_the_verdict_is_the_workers(cluster, tmp_path, edit, pause, keeps):
    replacements, expected = EDITS[edit]
    app = await started(cluster, tmp_path, pause)
    await app.deploy(*[PAUSES[pause] if one == "PAUSE" else one for one in replacements])
    ledger = list(app.ledger)
    report = await checked(cluster.client, app.agent, keep=keeps)
    assert app.ledger == ledger
    is_open = pause in ("nested", "dead") and expected == "continue"  # only the step would tell
    assert verdict_of(report) == ("undecided" if is_open else expected)
    if not keeps:
        assert report.is_safe is (expected == "continue")
        shown = await replayed(cluster.client, app.agent, app.task.task_id)
        assert ("Match: " if expected == "continue" else "Difference: ") in shown
    assert await keep(cluster.client, report.plans) == {}
    assert await continued(app, pause) == ("continue" if report.plans else expected)


async def test_a_run_that_has_only_begun_to_wait_is_checked(cluster, tmp_path):
    source = "agent = Agent()\n@agent.task()\nasync def work(ctx: Context):\n    PAUSE"
    app = await started(cluster, tmp_path, "signal", source=source)
    await app.deploy(PAUSES["signal"], "pass")
    assert verdict_of(await checked(cluster.client, app.agent)) == "parked"
    assert await continued(app, "signal") == "parked"


@pytest.mark.parametrize("failing", ["1 / 0", "await ctx.step(divmod, 1, 0)"])
@pytest.mark.parametrize("before", ["pass", "await ctx.step(str, 1)"])
async def test_a_dead_run_is_not_promised_to_continue(cluster, tmp_path, before, failing):
    source = (
        f"agent = Agent()\n@agent.task()\nasync def work(ctx: Context):\n    {before}; {failing}"
    )
    app = await started(cluster, tmp_path, "dead", source=source)
    await cluster.advance(hours=1)
    report = await checked(cluster.client, app.agent)
    assert (report.is_safe, report.is_conclusive) == (True, True)
    assert report.dead.counts == {"undecided": 1}
    assert "may fail again with: ZeroDivisionError" in check_text(report, ["default"], "app.py")
    assert await continued(app, "dead") == "failed"


@pytest.mark.slow
async def test_a_dead_run_fails_the_check(cluster, tmp_path):
    app = await started(cluster, tmp_path, "dead")
    await app.deploy('key="pay"', 'key="charge"')
    report = await checked(cluster.client, app.agent)
    shown = check_json(report, ["default"])
    assert (report.is_safe, shown["parked"], shown["dead"]["parked"]) == (False, 1, 0)
    assert "dead" in check_text(report, ["default"], "app.py")
    assert await continued(app, "dead") == "parked"
