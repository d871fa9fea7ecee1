"""What `explore` reports: the fewest faults, the call that repeats them, and misuse."""

from __future__ import annotations

import asyncio
import inspect
import os
import re
import subprocess
import sys
import uuid
import warnings
from datetime import datetime

import pytest

from agentnode import Agent, Context
from agentnode.handler.adapters import warn_once
from coord.testing import explore
from coord.testing.exploring import frontier
from coord.testing.exploring.faults import Fault, Form, Kind, from_text, spot_of
from tests.support import planted_faults as planted
from tests.support.planted_faults import payment_in_a_step

agent = Agent()
CRASHES_ONLY = [one for one in Kind if one != "crash"]


async def failure(scenario, **options) -> AssertionError:
    with pytest.raises(AssertionError) as caught:
        await explore(scenario, **{"seconds": 200, **options})
    return caught.value


def seed_of(error: BaseException) -> str:
    return re.search(r'seed="(.*?)"', error.__notes__[-1])[1]


def running(function, *args):
    async def scenario(cluster):
        cluster.work(agent)
        await (await function.submit(*args)).result()

    return scenario


@pytest.mark.slow
async def test_a_failure_names_the_source_line_and_the_call_that_repeats_it():
    with pytest.raises(AssertionError) as caught:
        await explore(payment_in_a_step, seconds=200, without=CRASHES_ONLY[:-2])
    story, repeat = caught.value.__notes__
    source = inspect.getsource(planted).splitlines()
    line = source.index("    await ctx.step(charge_twice)") + 1
    assert story == (
        "The scenario fails under this fault:\n"
        "  1. At 0 s, the worker crashes after step 'charge_twice' has run, before its outcome is"
        f" recorded, in task t2 'bill' (tests/support/planted_faults.py:{line})."
    )
    expression = repeat.removeprefix("Repeat it with: await ")
    with pytest.raises(AssertionError) as again:
        await eval(expression)  # noqa: S307
    assert again.value.__notes__ == [story, repeat]


@pytest.mark.slow
async def test_faults_are_combined():
    error = await failure(planted.tolerates_one_repeat, without=CRASHES_ONLY)
    assert error.__notes__[0].startswith("The scenario fails under these 2 faults:")
    assert error.__notes__[0].count("crashes after step 'charge_twice'") == 2


@pytest.mark.slow
async def test_faults_that_do_not_matter_are_removed(monkeypatch):
    def at(kind, action, visit):
        return Fault(Form(kind), spot_of("bill 1", action), visit)

    # Without the crash before the step, the task makes only one visit to that spot.
    found = (
        at(Kind.REORDER, "before step quote", 1),
        at(Kind.CRASH, "before step charge_twice", 1),
        at(Kind.FAIL, "before step charge_twice", 2),
    )

    async def scenario(cluster):
        await payment_in_a_step(cluster)
        assert "ConnectionError" not in (await cluster.client.tasks.list())[0].last_error

    monkeypatch.setattr(frontier.Frontier, "pop", lambda _: found)
    error = await failure(scenario)
    assert from_text(seed_of(error)) == (0, (at(Kind.FAIL, "before step charge_twice", 1),))


REPEAT = """
import asyncio, sys
from coord.testing import explore
from tests.support.planted_faults import *

async def main():
    try:
        {expression}
    except AssertionError as error:
        print(*error.__notes__, sep="\\n", file=sys.stderr)

asyncio.run(main())
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("scenario", "kind"),
    [(planted.write_without_fence_in_thread, "freeze"), (planted.tolerates_one_repeat, "crash")],
)
async def test_the_expression_repeats_the_failure_in_another_process(scenario, kind):
    notes = (await failure(scenario, without=[one for one in Kind if one != kind])).__notes__
    expression = re.sub(r".*?\(\w+", f"await explore({scenario.__name__}", notes[-1], count=1)
    done = await asyncio.to_thread(
        subprocess.run,
        [sys.executable, "-c", REPEAT.format(expression=expression)],
        env={**os.environ, "PYTHONHASHSEED": "4711"},
        capture_output=True,
        text=True,
        check=True,
    )
    assert done.stderr.endswith(f"{notes[0]}\nRepeat it with: {expression}\n")


@pytest.mark.slow
async def test_a_seed_passes_after_the_fix_unless_its_point_is_gone():
    seed = seed_of(await failure(payment_in_a_step, without=CRASHES_ONLY))
    assert await explore(planted.tolerates_one_repeat, seed=seed) == 2
    with pytest.raises(ValueError, match="never reached the point"):
        await explore(planted.swallowed_error, seed=seed)


@agent.task()
async def waits(ctx: Context) -> None:
    await ctx.wait("approval")


@agent.task()
async def hangs(ctx: Context) -> None:
    if await ctx.step(lambda: ctx.attempt, key="attempt") > 1:
        await asyncio.Event().wait()


@pytest.mark.slow
async def test_a_stuck_scenario_is_explained():
    error = await failure(running(waits))
    assert re.search(r"is stuck: .* it still waits at .*test_reports.py:\d+\n", str(error))
    assert re.search(r"task t2 'waits'.*approval", str(error))
    assert error.__notes__[0] == "The scenario fails without any fault."


@pytest.mark.slow
async def test_a_handler_that_hangs_with_its_lease_is_stuck():
    error = await failure(running(hangs), without=CRASHES_ONLY)
    assert "the scenario is stuck" in str(error)
    assert "task t2 'hangs'" in str(error)


@pytest.mark.slow
async def test_a_parked_run_is_reported_even_if_the_scenario_does_not_wait_for_it():
    async def scenario(cluster):
        cluster.work(planted.agent)
        await planted.order.submit()
        await cluster.advance(minutes=5)

    others = [one for one in Kind if one != "deploy"]
    error = await failure(scenario, deploy=planted.next_agent, without=others)
    assert str(error).startswith("task t2 'order' is parked: ")
    assert "deploy=" in error.__notes__[-1]


@agent.task()
async def dated(ctx: Context) -> None:
    await ctx.step(str, f"Today is {datetime.now()}")


@agent.task()
async def unrepeatable(ctx: Context) -> None:
    await ctx.step(str, uuid.uuid4().hex)  # agentnode: ignore


@agent.task()
async def steady(ctx: Context) -> None:
    await ctx.step(str, "always")


@agent.task()
async def has_an_odd_tool(ctx: Context) -> None:
    warn_once(ctx, "tool client", "a tool changes a client")


@pytest.mark.slow
async def test_warnings_about_unsafe_code_are_failures():
    async def never_waits(cluster):
        cluster.work(agent)
        await dated.submit()
        await cluster.advance(1)

    assert "calls datetime.now() outside a step" in str(await failure(never_waits))
    error = await failure(running(has_an_odd_tool))
    assert "unsafe code: task 'has_an_odd_tool': a tool changes a client" in str(error)


@pytest.mark.slow
async def test_a_replay_that_differs_is_a_failure():
    error = await failure(running(unrepeatable), without=[*CRASHES_ONLY, "warnings"])
    assert "task t2 'unrepeatable' is parked: the replay differs" in str(error)


@pytest.mark.slow
async def test_a_scenario_that_keeps_its_state_is_rejected():
    runs = []

    async def accumulates(cluster):
        await running(unrepeatable)(cluster)
        runs.append(1)
        assert len(runs) == 1

    async def skips_its_work(cluster):
        await running(unrepeatable if runs else hangs)(cluster)
        runs.clear()

    with pytest.raises(ValueError, match=r"fails when it runs again\. Reset all state"):
        await explore(accumulates, without=["warnings"])
    with pytest.raises(ValueError, match=r"is not deterministic: .* 1 times in one run and 0"):
        await explore(skips_its_work, without=["warnings"])


@pytest.mark.slow
async def test_a_failure_that_does_not_repeat_says_so():
    failed = []

    async def scenario(cluster):
        await running(steady)(cluster)
        if cluster.crashes and not failed:
            failed.append(True)
            raise KeyError("once")

    with pytest.raises(KeyError) as caught:
        await explore(scenario, seconds=200, without=[*CRASHES_ONLY, "warnings"])
    assert any("did not fail again" in note for note in caught.value.__notes__)


@pytest.mark.slow
async def test_a_search_that_runs_out_of_time_warns_even_if_the_clock_is_frozen(monkeypatch):
    monkeypatch.setattr("time.perf_counter", lambda: 0.0)  # as freezegun does
    with pytest.warns(UserWarning, match=r"after 1 of \d+ single faults.* Raise seconds=") as seen:
        assert await explore(planted.tolerates_one_repeat, seconds=1e-6) == 2
    assert __file__ in {one.filename for one in seen}


@pytest.mark.slow
async def test_by_default_a_slow_machine_still_tries_every_single_fault(monkeypatch):
    monkeypatch.setattr("coord.testing.exploring.search._DEFAULT_SECONDS", 1e-6)
    with pytest.raises(AssertionError, match="Repeat it with"):
        await explore(payment_in_a_step, without=CRASHES_ONLY)
    with warnings.catch_warnings():
        warnings.filterwarnings("error", "explore ran out of time")
        # It fails only under two crashes, and no time is left for combinations.
        assert await explore(planted.tolerates_one_repeat, without=CRASHES_ONLY) > 2


@pytest.mark.slow
async def test_the_date_is_never_left_out_silently(monkeypatch):
    monkeypatch.setitem(sys.modules, "time_machine", None)
    with pytest.raises(ImportError, match=r"pip install .time-machine"):
        await explore(payment_in_a_step)
    await failure(payment_in_a_step, without=CRASHES_ONLY)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"without": ["crashes"]}, "'crashes' is no kind of fault. Choose from crash, freeze"),
        ({"without": "crash"}, "must be a list"),
        ({"seconds": 0}, "seconds must be a number above 0"),
        ({"seed": "0 crash"}, "the text that a failure shows"),
        ({"seed": "0 deploy@12345678.1"}, "pass the new agent"),
        ({"deploy": "v2"}, "takes the Agent with the new code"),
        ({"deploy": agent}, "shares no task"),
    ],
)
async def test_bad_arguments(options, message):
    with pytest.raises((ValueError, TypeError), match=message):
        await explore(payment_in_a_step, **options)


async def test_a_scenario_needs_a_worker():
    with pytest.raises(ValueError, match="no worker did anything"):
        await explore(lambda cluster: cluster.settle())
