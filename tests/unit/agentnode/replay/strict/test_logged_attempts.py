"""A handler may log `ctx.attempt`, and do nothing else with it outside a step."""

import logging
import operator

import pytest

from tests.support.strict import act, world

log = logging.getLogger(__name__)


async def test_a_handler_logs_its_attempts(app, caplog):
    async def body(ctx):
        log.warning("attempt %d", ctx.attempt)
        log.warning(
            f"{ctx.attempt - 1} failed",
            extra={"attempt": ctx.attempt},
        )
        ctx.logger.bind(number=ctx.attempt)
        logging.LoggerAdapter(log, {"attempt": ctx.attempt})
        out = ctx.logger
        out.bind(number=ctx.attempt).debug("bound")
        if ctx.attempt > 1:
            log.warning("retrying")
        return await ctx.step(act, "a")

    world.outages["a"] = 1
    await app.deploy(body)
    assert await app.result() == "a"
    lines = [one.message for one in caplog.records if one.name == __name__]
    assert lines == ["attempt 1", "0 failed", "attempt 2", "1 failed", "retrying"]


async def test_a_handler_without_durable_calls_may_use_its_attempt(app):
    async def body(ctx):
        if ctx.attempt == 1:
            raise ConnectionError
        return ctx.attempt

    await app.deploy(body)
    assert await app.result() == 2


async def in_a_step(ctx):
    log.info(await ctx.step(act, f"try {ctx.attempt}"))


async def in_a_variable(ctx):
    log.info(number := ctx.attempt)
    return await ctx.step(act, "a", number)


async def in_a_branch(ctx):
    if ctx.attempt == 1:
        log.info(await ctx.step(act, "a"))


async def in_a_condition(ctx):
    log.info(ctx.attempt == 1 and await ctx.step(act, "a"))


async def twice_in_a_line(ctx):
    await ctx.step(act, ctx.attempt, log.info(ctx.attempt))


async def in_unknown_code(ctx):
    log.info(ctx.attempt)
    await ctx.step(act, operator.attrgetter("attempt")(ctx))


@pytest.mark.parametrize(
    "body",
    [in_a_step, in_a_variable, in_a_branch, in_a_condition, twice_in_a_line, in_unknown_code],
)
async def test_any_other_use_ends_the_task(app, body):
    await app.deploy(body)
    assert "uses ctx.attempt outside a step" in await app.error()
    assert world.ledger == []
