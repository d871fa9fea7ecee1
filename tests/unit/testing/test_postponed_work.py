"""A key, schedule or lock does not wait for cleanups while only long-delayed work holds them up."""

import asyncio
import contextlib
import random
from datetime import timedelta

import pytest

from agentnode import Agent, Context, PermanentError
from coord.client import DeadlineError
from coord.testing import LocalCluster
from tests.unit.testing.test_whole_runs import after, keyed

pytestmark = pytest.mark.slow
agent, began = Agent(), {}
HOUR = 3_600


async def mark(name: str) -> None:
    began.setdefault(name, []).append(asyncio.get_running_loop().time())


def gap(name):
    """Return the seconds between two runs, rounded down to ten."""
    first, second = began[name][:2]
    return round(second - first) // 10 * 10


@agent.task()
async def act(ctx: Context, script: list) -> None:
    """Follow a script, each of whose lines is a verb and its arguments."""
    for verb, *given in script:
        if verb in ("start", "call", "on_exit"):
            await getattr(ctx, verb)(act.options(**given[0]), given[1:])
        elif verb == "work":
            await ctx.step(asyncio.sleep, given[0])
        elif verb == "sleep":
            await ctx.sleep(given[0] * 1_000)
        elif verb == "mark":
            await ctx.step(mark, given[0])
        elif verb == "wait":
            await ctx.wait("go", timeout_ms=HOUR * 1_000)
        elif verb == "remind":  # and withdraw the reminder after some time
            reminder = await ctx.start(act.options(**delayed(HOUR)), [])
            with contextlib.suppress(DeadlineError):
                await reminder.result(timeout_ms=given[0] * 1_000)
            await reminder.cancel()
        elif verb == "lock":
            async with ctx.lock("a"):
                await ctx.step(mark, "lock")
                await ctx.call(act, given[0])
                await ctx.sleep(given[1] * 1_000)
        else:
            raise {"fail": RuntimeError, "die": PermanentError}[verb]("no capacity")


def delayed(seconds):
    return {"delay_ms": seconds * 1_000}


def start(*script, **options):
    return ["start", options, *script]


def cleanup(*script, **options):
    return ["on_exit", options, *script]


TIDY, LATER = cleanup(["work", 20]), start(**delayed(HOUR))
CALL_LATER = ["call", delayed(HOUR)]
BACKOFF = {"max_attempts": 2, "backoff_initial_ms": HOUR * 1_000, "backoff_max_ms": HOUR * 1_000}
# What a run does, and the seconds for which the next run of its key waits.
RUNS = {
    "delayed child": ([TIDY, LATER], 0),
    "child before the registration": ([LATER, TIDY], 0),
    "many delayed children": ([TIDY, *[LATER] * 70], 0),
    "shorter delay": ([TIDY, start(**delayed(240))], 260),
    "older sibling": ([TIDY, start(["work", 40]), LATER], 40),
    "newer sibling": ([TIDY, LATER, start(["work", 40])], 40),
    "started grandchild": ([TIDY, start(LATER, ["work", 40])], 40),
    "called grandchild": ([TIDY, start(["work", 40], CALL_LATER)], 40),
    "withdrawn grandchild": ([TIDY, start(["remind", 40])], 60),
    "child that times out": ([TIDY, start(total_timeout_ms=40_000, **delayed(HOUR))], 60),
    "child with a cleanup": ([TIDY, start(TIDY, LATER)], 0),
    "long sleep": ([TIDY, start(["work", 40], ["sleep", HOUR])], 40),
    "short sleep": ([TIDY, start(["sleep", 40])], 60),
    "short sleeps": ([TIDY, start(["sleep", 200], ["sleep", 200])], 300),
    "long backoff": ([TIDY, start(["work", 40], ["fail"], **BACKOFF)], 40),
    "signal": ([TIDY, LATER, start(["wait"])], 300),
    "cleanup starts it": ([cleanup(LATER, ["work", 40])], 40),
    "cleanup calls it": ([cleanup(["work", 40], CALL_LATER)], 40),
    "cleanup starts two": ([cleanup(start(["work", 40]), LATER)], 40),
    "cleanup has a late cleanup below it": (
        [cleanup(start(cleanup(**delayed(HOUR))), ["work", 40])],
        40,
    ),
    "cleanup fails": ([cleanup(["fail"], **BACKOFF)], 300),
    "dead run cancels it": ([TIDY, LATER, ["die"]], 60),
    "dead child cancels it": (
        [TIDY, start(cleanup(), LATER, ["die"], clean_up_after_ms=40_000)],
        60,
    ),
}


@contextlib.asynccontextmanager
async def running(*others):
    began.clear()
    async with LocalCluster() as cluster:
        for one in agent, *others:
            cluster.work(one, slots=100)
        yield cluster


async def test_how_long_the_next_run_of_a_key_waits():
    async with running() as cluster:
        first = {}
        for name, (script, _) in RUNS.items():
            task = keyed(act, "ordered", clean_up_after_ms=40_000).options(concurrency_key=name)
            first[name] = await task.submit([["mark", name], *script])
            await task.submit([["mark", name]])
        for seconds in 5, 30, 300:
            await after(cluster, seconds)
        assert {name: gap(name) for name in RUNS} == {name: one[1] for name, one in RUNS.items()}
        for name, handle in first.items():
            has_expired = bool((await cluster.client.tasks.get(handle.task_id)).stop_error)
            assert has_expired == (RUNS[name][1] == 300), name


async def test_the_cleanup_still_runs_after_the_child():
    async with running() as cluster:
        await keyed(act).submit([cleanup(["mark", "a"]), start(["mark", "b"], **delayed(400))])
        await after(cluster, 390)
        assert not began
        await after(cluster, 20)
        assert list(began) == ["b", "a"]


@pytest.mark.parametrize(("stay", "waits"), [(1, 0), (400, 520)])
async def test_the_delay_counts_from_the_start_of_each_wait(stay, waits):
    """The caller stays for a while after its child has ended, so the delay may be short by then."""
    child = [TIDY, start(**delayed(500))]
    async with running() as cluster:
        await keyed(act, "ordered").submit([["mark", "key"], ["call", {}, *child], ["sleep", stay]])
        await keyed(act, "ordered").submit([["mark", "key"]])
        await act.submit([["lock", child, stay]])
        await after(cluster, 0.5)
        await act.submit([["lock", [], 1]])
        await after(cluster, 600)
        assert (gap("key"), gap("lock")) == (waits, waits)


@agent.workflow(concurrency=1)
def flow() -> None:
    act.node([["mark", "flow"], TIDY, LATER])


async def test_schedules_and_workflows_keep_their_pace():
    scheduled = Agent(queue="scheduled")

    @scheduled.schedule(name="poll", every_ms=timedelta(minutes=1), overlap="skip")
    async def poll(ctx: Context) -> None:
        await ctx.step(mark, "poll")
        await ctx.on_exit(act, [])
        await ctx.start(act.options(**delayed(HOUR)), [])

    async with running(scheduled) as cluster:
        await flow.start()
        await flow.start()
        await after(cluster, 190)
        assert (len(began["poll"]), gap("flow")) == (3, 0)


def random_script(rng, name, depth):
    """Return lines that record their progress. Only children are delayed, and nothing sleeps."""
    script = []
    for _ in range(rng.randint(1, 3)):
        verb = rng.choice(["work", "start", "start", "call", "on_exit"]) if depth else "work"
        if verb == "work":
            script += [[verb, rng.choice([7, 23])], ["mark", name]]
        else:
            options = delayed(rng.choice([0, 0, 61, HOUR])) if verb != "on_exit" else {}
            script.append([verb, options, *random_script(rng, name, depth - 1)])
    return [["mark", name], *script, ["mark", name]]


@pytest.mark.parametrize("count", [40, pytest.param(1_000, marks=pytest.mark.long)])
async def test_the_next_run_starts_when_nothing_more_can_happen_in_time(count):
    rng = random.Random(0)
    async with running() as cluster:
        cluster.work(agent, slots=count * 5, name="spare")
        for number in range(count):
            task, name = keyed(act, "ordered").options(concurrency_key=f"{number}"), f"run {number}"
            own, child = random_script(rng, name, 1), random_script(rng, name, 2)
            await task.submit([cleanup(*own), start(*child), ["mark", f"end {number}"]])
            await task.submit([["mark", f"next {number}"]])
        for seconds in 30, 60, 900:
            await after(cluster, seconds)
    early = 0
    for number in range(count):
        (end,), (successor,) = began[f"end {number}"], began[f"next {number}"]
        marks = [at for at in began[f"run {number}"] if at < end + 299]
        assert successor >= max(marks) - 1, number
        # Only a step or a short delay that spans the limit lets the wait expire.
        assert successor <= max(marks) + 1 or max(marks) > end + 300 - 62, number
        early += successor < end + 200
    assert early > count / 2
