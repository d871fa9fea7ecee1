"""Generated handlers observe after any interruption what they observed before it. No effect or
child runs twice, and their charges add up."""

import asyncio
import random

import pytest
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st

from agentnode.offline.preview import Preview
from agentnode.replay.strict.judge import Judge
from tests.support.edit_trials import run_edited
from tests.support.handler_programs import draw
from tests.support.replay_trials import bench

STEP, OTHER = ("step", "lambda", 0), ("step", "method", 1)
SEEDS = st.integers(0, 2**32)


def short_and_long(short, long):
    sizes = pytest.param(short, marks=pytest.mark.slow), pytest.param(long, marks=pytest.mark.long)
    return pytest.mark.parametrize("seeds", sizes)


def programs(size):
    return SEEDS.map(lambda seed: draw(random.Random(seed), size))


async def everywhere(program, seed):
    async with bench() as one:
        await one.interrupt_everywhere(program, seed)


async def at_random(seeds):
    async with bench() as one:
        for seed in seeds:
            await one.interrupt_at_random(seed)


@pytest.mark.slow
@settings(max_examples=4, suppress_health_check=list(HealthCheck))
@given(programs(4), SEEDS)
@example(("try", ("timeout", 10, ("race", STEP, ("once",))), OTHER, STEP), 1)
def test_small_programs_interrupted_at_every_point(program, seed):
    asyncio.run(everywhere(program, seed))


@pytest.mark.slow
def test_programs_interrupted_at_random_points():
    asyncio.run(at_random(range(40)))


@pytest.mark.slow
def test_programs_that_use_a_board():
    async def run():
        async with bench() as one:
            for seed in range(8):
                await one.interrupt_at_random(seed, board=True)

    asyncio.run(run())


@short_and_long(6, 15)
async def test_programs_with_messages_interrupted_at_random_points(seeds):
    async with bench() as one:
        for seed in range(seeds):
            await one.interrupt_messages_at_random(seed)


@short_and_long(8, 30)
async def test_edited_programs_are_parked_and_keep_their_past(seeds):
    endings = {(await run_edited(seed))[1] for seed in range(seeds)}
    assert endings == {"continued", "rolled back", "kept", "rerun"}


async def test_the_trials_notice_an_edit_that_goes_undetected(monkeypatch):
    init = Judge.__init__
    monkeypatch.setattr(Judge, "__init__", lambda self, _, *a, **k: init(self, (), *a, **k))
    with pytest.raises(AssertionError, match="completed"):
        await run_edited(3)


@short_and_long(12, 200)
async def test_check_predicts_what_the_deploy_does(seeds):
    verdicts = {(await run_edited(seed, previews=True))[2] for seed in range(seeds)}
    assert verdicts >= {"continue", "parked"}


@pytest.mark.slow
@pytest.mark.parametrize("seed", [193, 419, 951])
async def test_a_replay_separates_removed_steps_from_those_that_outlived_a_failure(seed):
    await run_edited(seed, previews=True)


async def test_a_run_is_parked_although_its_task_group_has_errors():
    assert (await run_edited(188, previews=True))[1] != "continued"


async def test_the_trials_notice_a_check_that_promises_too_much(monkeypatch):
    monkeypatch.setattr("agentnode.offline.preview._judged", lambda _: Preview("continue"))
    with pytest.raises(AssertionError, match=r"check said \['continue'"):
        await run_edited(3, previews=True)


def test_an_expired_timeout_is_not_blamed_for_cancellations_in_its_cleanup():
    step = ("step", "lambda", 0)
    cleanup = ("task_group", ("wait", "a", 0), step)

    async def run():
        async with bench() as one:
            program = ("timeout", 10, ("try", ("sleep", 300), step, cleanup))
            return await one.run(program, 0, {0: "drain", 2: "drain"})

    assert len(asyncio.run(run()).runs) > 2


@pytest.mark.long
@pytest.mark.timeout(3_600)
@settings(max_examples=100, suppress_health_check=list(HealthCheck))
@given(programs(10), SEEDS)
def test_larger_programs_interrupted_at_every_point(program, seed):
    asyncio.run(everywhere(program, seed))
