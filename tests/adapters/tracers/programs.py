"""Programs that a tracer could disturb. test_tracers.py runs them under each library."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

from agentnode.interpreter import coroutines
from tests.adapters.tracers.plugin import NAME, tracer
from tests.support.pages import Page
from tests.support.strict import act, app, world

__all__ = ["app"]


async def executions_of(app, program):
    """Return what a program returns in its first execution and in three replays."""
    seen = []

    async def body(ctx):
        seen.append(await program(ctx))
        for _ in range(3):
            await ctx.sleep(600_000)

    await app.deploy(body, seconds=3_600)
    await app.result()
    return seen


async def test_a_set_of_tasks_keeps_its_order(app):
    async def program(ctx):
        done, _ = await asyncio.wait([asyncio.create_task(ctx.step(act, n)) for n in range(12)])
        return [one.result() for one in done]

    seen = await executions_of(app, program)
    assert seen == [seen[0]] * 4


@pytest.mark.parametrize("collection", [list, set, iter])
async def test_branches_of_as_completed_keep_their_values(app, collection):
    async def program(ctx):
        permits = asyncio.Semaphore(2)

        async def label(item):
            async with permits:
                return item, await ctx.uuid()

        work = collection([label(n) for n in range(12)])
        return dict([await one for one in asyncio.as_completed(work)])

    seen = await executions_of(app, program)
    assert seen == [seen[0]] * 4


async def test_a_run_resumes_whose_journal_names_the_wrappers(app, monkeypatch):
    """Release 0.6.0 took a tracer's wrapper for the function of a branch."""
    seen = []

    async def body(ctx):
        async def branch(name):
            found = [await ctx.step(act, "equal"), await ctx.uuid(), await ctx.step(act, name)]
            return [*found, await ctx.once(act, "mail", key=name)]

        await ctx.uuid()
        seen.append(await asyncio.gather(*map(branch, "abc")))
        await ctx.wait("go")

    with monkeypatch.context() as patch:
        unaware = SimpleNamespace(**vars(coroutines) | {"unwrapped": lambda work: work})
        patch.setattr("agentnode.replay.execution.branches.coroutines", unaware)
        await app.deploy(body)
    await app.signal()
    await app.result()
    assert (seen, len(world.ledger)) == ([seen[0]] * 2, 9)


async def test_a_sleeping_task_times_out_a_wait(app):
    async def body(ctx):
        racers = [asyncio.create_task(one) for one in (ctx.wait("go"), asyncio.sleep(30, "late"))]
        done, _ = await asyncio.wait(racers, return_when=asyncio.FIRST_COMPLETED)
        racers[0].cancel()
        return done.pop().result()

    await app.deploy(body)
    assert await app.result() == "late"


async def test_a_failed_step_in_a_pool_is_retried(app):
    def body(ctx):
        with ThreadPoolExecutor(2) as pool:
            futures = [pool.submit(ctx.step, act, page) for page in "abcdefgh"]
        return "".join(one.result() for one in futures)

    world.outages["a"] = 1
    await app.deploy(body, seconds=0)
    assert await app.task.result() == "abcdefgh" == "".join(sorted(world.ledger))


async def test_a_failure_that_another_job_has_compensated_is_final(app):
    def body(ctx):
        def ship():
            ctx.step(act, "ship")

        def refund():
            ctx.step(act, "refund")

        with ThreadPoolExecutor(1) as pool:
            if pool.submit(ship).exception():
                pool.submit(refund).result()
                act("report")

    world.outages.update(ship=1, report=1)
    await app.deploy(body, seconds=0)
    await app.task.result(timeout_ms=600_000)
    assert world.ledger == ["refund", "report"]


async def test_the_exception_of_a_task_reaches_the_handler_and_sentry(app):
    async def parse(page):
        raise ValueError(f"page {page}")

    async def body(ctx):
        if NAME == "sentry":  # elsewhere the library wraps the coroutine, and does not close it
            asyncio.create_task(parse("never started")).cancel()
        return list(map(str, await asyncio.gather(parse(1), parse(2), return_exceptions=True)))

    await app.deploy(body)
    assert await app.result() == ["page 1", "page 2"]
    if NAME.startswith("sentry"):
        assert [one for one in tracer.errors if one.startswith("page")] == ["page 1", "page 2"]


async def test_the_documented_middleware_reports_a_failure_but_no_wait(app):
    async def body(ctx):
        await ctx.sleep(600_000)
        raise ValueError("card expired")

    names = {}
    exec(Page("reference/tracing.md").block("def report_to_sentry"), names)
    errors = getattr(tracer, "errors", [])
    errors.clear()
    await app.deploy(body, seconds=3_600, attempts=1, middleware=[names["report_to_sentry"]])
    assert errors == ["card expired"] * NAME.startswith("sentry")


def lineages(prefix):
    """Return the names from each span with this prefix up to the handler's, without the spans that
    a library adds for tasks."""
    spans, found = tracer.exported(), set()
    for name, parent in spans.values():
        names, above = [name], parent
        while above in spans:
            outer, above = spans[above]
            names += [outer] if outer.startswith((prefix, "handler")) else []
        found |= {" < ".join(names)} if name.startswith(prefix) else set()
    return found


@pytest.mark.parametrize("way", ["gather", "as_completed", "pool"])
async def test_spans_keep_their_parents(app, way):
    def work(number):
        with tracer.span(f"{way} step {number}"):
            return number

    async def branch(ctx, number):
        with tracer.span(f"{way} {number}"):
            await asyncio.sleep(0)  # the spans of all branches are now open
            await ctx.step(work, number)

    async def in_tasks(ctx):
        branches = [branch(ctx, n) for n in range(3)]
        for one in (
            [asyncio.gather(*branches)] if way == "gather" else asyncio.as_completed(branches)
        ):
            await one

    def in_pool(ctx):
        def job(number):
            with tracer.span(f"{way} {number}"):
                ctx.step(work, number)

        with ThreadPoolExecutor(3) as pool:
            list(pool.map(job, range(3)))

    await app.deploy(in_pool if way == "pool" else in_tasks, seconds=0)
    await app.task.result()
    outer = [f"{way} {n} < handler" for n in range(3)]
    assert lineages(way) == {*outer, *(f"{way} step {n} < {outer[n]}" for n in range(3))}
