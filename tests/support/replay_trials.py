"""Runs generated handlers on a cluster in memory, interrupts them, and checks the law of replay.

python -m tests.support.replay_trials FIRST:LAST    one interrupted trial for each seed
"""

import asyncio
import contextlib
import gc
import logging
import operator
import random
import sys
from collections import Counter

import structlog

from agentnode import Agent, Context, Retry
from coord.client import Budget, DeadlineError, TaskFailedError
from coord.testing import LocalCluster
from tests.support.board_programs import applied_updates, with_board, write_meanwhile
from tests.support.handler_programs import LIMIT, SIGNALS, Run, World, draw
from tests.support.message_programs import Correspondent, with_messages

INTERRUPTIONS = ("crash", "drain")


class Trial:
    """One task. `plan` maps the numbers of points to the interruption that happens there."""

    def __init__(self, bench, program, seed, plan=None, sleep_after=None):
        self.program, self.plan = program, plan or {}
        self.world = World(seed, self._tick)
        self.world.sleep_after = sleep_after
        self.points = []
        self.runs = []
        self.task_id = ""
        self.crashed = self.drained = False
        self._check = False  # the last run has yet to be compared
        self._bench = bench
        self._expected = []
        self._problems = []
        self._about = f"seed {seed}, plan {plan}, sleep after {sleep_after}, program {program}"

    async def _tick(self, where):
        interruption = self.plan.get(len(self.points))
        self.points.append(where)
        if interruption == "crash":
            self.crashed = True
            await self._bench.cluster.crash()
        elif interruption == "drain":
            self.drained = True
            self._bench.drain()

    async def handle(self, ctx):
        self._compare()
        run = self._bench.interpreter(ctx, self.world, self._bench.child)
        self.runs.append(run)
        self._check = True
        try:
            return repr(await run.run(self.program, "p"))
        except Exception:
            # A TaskGroup raises its errors also when it is unwound by a suspension.
            if not ctx.is_cancelled and not run.is_over:
                self._failed()
            raise
        finally:
            run.is_over = True

    def _failed(self):
        """Expect nothing of the retry, because it repeats failed calls. The oracle judges that."""
        self._compare()
        self.world.failed_attempts += 1
        self._expected, self._check = [], False

    def _compare(self):
        """Check the last run against the longest one before it."""
        if not self.runs or not self._check:
            return
        seen, expected = self.runs[-1].seen, self._expected
        if seen[: len(expected)] != expected[: len(seen)]:
            self._problems.append(f"run {len(self.runs)} saw\n  {seen}\nafter\n  {expected}")
        self._expected = max(seen, expected, key=len)

    def verify(self, ending, spent):
        self._compare()
        world, problems = self.world, self._problems
        is_refused = "outlived a timeout" in ending
        if not is_refused and any(
            map(ending.__contains__, ("ReplayError", "Permanent", "StepRunning"))
        ):
            problems.append(f"the task died: {ending}")
        if ending.startswith("unfinished"):
            problems.insert(0, f"the task is {ending}")
        if self._check and len(self.runs[-1].seen) < len(self._expected):
            problems.append(
                f"the last run saw only\n  {self.runs[-1].seen}\nof\n  {self._expected}"
            )
        problems += [
            f"{path} ran {times} times"
            for path, times in Counter([*world.effects, *world.children.values()]).items()
            if times > 1
        ]
        for run in self.runs:
            signals = [one.outcome for one in run.seen if one.outcome.startswith("'s")]
            if len(set(signals)) < len(signals):
                problems.append(f"a signal was received twice: {run.seen}")
        counted = divmod(spent, 1_000)
        charged = len(world.charged_outside), world.charged_in_steps
        # A crash loses what was charged after the last write to the journal. A worker that has
        # left cannot report for steps that outlive it, as they do only in a cluster in memory.
        is_exact = not self.crashed and not (self.drained and world.charged_late)
        if any(map(operator.ne if is_exact else operator.gt, counted, charged, strict=False)):
            problems.append(f"charged {charged} outside and inside steps, but counted {counted}")
        assert not problems, f"{problems[0]}\n{self._about}"


class Bench:
    """A cluster that runs one trial after the other."""

    def __init__(self, cluster, interpreter=Run):
        self.cluster, self.interpreter = cluster, interpreter
        self._agent = agent = Agent()
        self._leaving = []
        self._trials = 0

        @agent.task(retry=Retry(3, backoff_initial_ms=1))
        async def program(ctx: Context) -> str:
            return await self._trial.handle(ctx)

        @agent.task()
        async def child(ctx: Context, path: str) -> str:
            self._trial.world.children[ctx.task_id] = path  # a task restarts if its worker crashes
            return f"child {path}"

        self._program, self.child = program, child
        self._start_worker()

    def _start_worker(self):
        self._workers = self.cluster.work(self._agent, lease_ttl_ms=3_000)

    def drain(self):
        """Stop the worker twice, which cancels its handlers, and start another one."""
        self._drain.set()

    async def _replace_workers(self):
        while True:
            await self._drain.wait()
            self._drain.clear()
            old = self._workers
            self._start_worker()
            self._leaving += [asyncio.ensure_future(old.stop()) for _ in range(2)]

    async def send_signals(self, handle, rng, first=0):
        for number in range(first, first + 200):
            await asyncio.sleep(rng.choice([0, 0.01, 0.025, 0.1, 0.35, 2]))
            with contextlib.suppress(Exception):  # the task has ended
                await handle.signal(rng.choice(SIGNALS), f"s{number}")

    async def run(self, program, seed, plan=None, sleep_after=None):
        """Run a program to its end, and check it."""
        trial = self._trial = Trial(self, program, seed, plan, sleep_after)
        self._drain = asyncio.Event()
        before = (await self.cluster.client.limits.get(LIMIT)).spent
        handle = await self._program.submit()
        trial.task_id = handle.task_id
        helpers = [asyncio.create_task(self._replace_workers())]
        post = Correspondent(self.cluster.client, handle.task_id, random.Random(seed))
        if uses_messages := "'message'" in repr(program):
            helpers += [asyncio.create_task(post.write()), asyncio.create_task(post.answer())]
        if "'wait'" in repr(program):
            helpers.append(asyncio.create_task(self.send_signals(handle, random.Random(seed))))
        board = self.cluster.client.boards.named(handle.task_id)
        if uses_board := "'board'" in repr(program):
            helpers.append(asyncio.create_task(write_meanwhile(board, random.Random(seed))))
        try:
            ending = await handle.result(timeout_ms=600_000)
        except TaskFailedError as error:
            ending = str(error)
        except DeadlineError:
            task = await self.cluster.client.tasks.get(handle.task_id)
            ending = f"unfinished: {task.parked or task.state}"
            await self.cluster.client.tasks.cancel(handle.task_id)
        finally:
            for one in helpers:
                one.cancel()
        await asyncio.gather(*self._leaving)
        self._leaving.clear()
        if uses_messages:
            trial.world.effects += await post.check(trial)
        await self.cluster.advance(1.5)  # branches that were left behind end, and report charges
        if uses_board:
            trial.world.effects += await applied_updates(board)
        trial.verify(ending, (await self.cluster.client.limits.get(LIMIT)).spent - before)
        return trial

    async def interrupt_everywhere(self, program, seed):
        """Run a program once for each point and each way of interrupting it there."""
        plain = await self.run(program, seed)
        for number, where in enumerate(plain.points):
            for interruption in () if where == "seen" else INTERRUPTIONS:  # it follows "recorded"
                await self.run(program, seed, {number: interruption})
        for path in dict.fromkeys(one.path for run in plain.runs for one in run.seen):
            await self.run(program, seed, sleep_after=path)

    async def interrupt_at_random(self, seed, *, board=False):
        """Run the program of a seed once, with a few interruptions."""
        rng = random.Random(seed)
        program = draw(rng, rng.choice([4, 8, 12]))
        program = with_board(program, rng) if board else program
        plan = {rng.randrange(30): rng.choice(INTERRUPTIONS) for _ in range(4)}
        await self.run(("sequence", program, ("sleep", 100)), seed, plan)

    async def interrupt_messages_at_random(self, seed):
        """Do the same with a program that sends and receives."""
        rng = random.Random(seed)
        program = with_messages(draw(rng, rng.choice([4, 8, 12])), rng)
        plan = {rng.randrange(30): rng.choice(INTERRUPTIONS) for _ in range(4)}
        await self.run(("sequence", program, ("sleep", 100)), seed, plan)


@contextlib.asynccontextmanager
async def bench():
    async with LocalCluster() as cluster:
        await cluster.client.limits.set(LIMIT, budget=Budget(10**12))
        yield Bench(cluster)


async def _main(seeds):
    failed = 0
    for first in seeds[::50]:
        async with bench() as one:
            for seed in range(first, min(first + 50, seeds.stop)):
                try:
                    await one.interrupt_messages_at_random(seed)
                    await one.interrupt_at_random(seed)
                    await one.interrupt_at_random(seed, board=True)
                except Exception as error:
                    failed += 1
                    print(f"seed {seed}: {type(error).__name__}: {error}\n", flush=True)
        if (first - seeds.start) % 1_000 == 950:
            print(f"{first + 50 - seeds.start} programs, {failed} failed", flush=True)
    print(f"{len(seeds)} programs, {failed} failed")
    return failed


if __name__ == "__main__":
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    logging.getLogger("asyncio").setLevel(logging.CRITICAL)
    gc.freeze()
    gc.set_threshold(50_000)
    chosen = range(*map(int, sys.argv[1].split(":")))
    sys.exit(bool(asyncio.run(_main(chosen))))
