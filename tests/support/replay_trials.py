"""Runs generated handlers on a cluster in memory, interrupts them, and checks the law of replay.

python -m tests.support.replay_trials FIRST:LAST [--strict]    one interrupted trial for each seed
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
from tests.support.handler_programs import LIMIT, SIGNALS, Run, StrictRun, World, draw
from tests.support.message_programs import Correspondent, with_messages

INTERRUPTIONS = ("crash", "drain", "retry")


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
        self._old_values = set()  # recorded in attempts that have failed
        self._problems = []
        self._about = f"seed {seed}, plan {plan}, sleep after {sleep_after}, program {program}"

    async def _tick(self, where, path=None):
        interruption = self.plan.get(len(self.points))
        self.points.append(where)
        if interruption == "crash":
            self.crashed = True
            await self._bench.cluster.crash()
        elif interruption == "drain":
            self.drained = True
            self._bench.drain()
        elif interruption == "retry" and where == "seen" and not self._has_seen(path):
            self.world.fails_at = self.world.fails_at or path

    def _has_seen(self, path):
        """Return whether an earlier run got past this path, so that failing is no repetition."""
        return any(one.path == path for run in self.runs[:-1] for one in run.seen)

    async def handle(self, ctx):
        self._compare()
        run = self._bench.interpreter(ctx, self.world, self._bench.child)
        self.runs.append(run)
        self._check = True
        try:
            return repr(await run.run(self.program, "p"))
        except Exception as error:
            # A TaskGroup raises its errors also when it is unwound by a suspension.
            if not ctx.is_cancelled and not run.is_over:
                self._failed(run, error)
            raise
        finally:
            run.is_over = True

    def _failed(self, run, error):
        """Expect only what came before the first failure that the retry repeats."""
        self._compare()
        self._old_values.update(  # including those of branches that an attempt left behind
            repr(value)
            for value, failed in self.world.drawn_after.items()
            if failed < self.world.failed_attempts
        )
        self.world.failed_attempts += 1
        self.world.fails_at = None
        escaped = {id(one) for one in _chain(error)}
        values = [(at, one.outcome) for at, one in enumerate(run.seen) if one.kind == "value"]
        last = max((at for at, value in values if value not in self._old_values), default=-1)
        self._old_values.update(value for _, value in values)
        # A failure inside a step is dropped with that of the step, and precedes it in the journal.
        nested = (self.world.nested_failures.get(str(one), len(run.seen)) for one in _chain(error))
        first_nested = min(nested)
        self._expected = []
        for at, one in enumerate([] if self._bench.strict else run.seen):  # it repeats others
            if at >= first_nested and isinstance(one.error, asyncio.CancelledError):
                break
            if one.kind == "failure" and (at > last or id(one.error) in escaped):
                break
            if one.after_interruption:
                break
            self._expected.append(one)
        self._check = False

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
        is_refused = self._bench.strict and "outlived a timeout" in ending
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


def _chain(error):
    found, todo = [], [error]
    while todo:
        one = todo.pop()
        if one is not None and not any(one is other for other in found):
            found.append(one)
            todo += [one.__cause__, one.__context__, *getattr(one, "exceptions", ())]
    return found


class Bench:
    """A cluster that runs one trial after the other."""

    def __init__(self, cluster, *, strict=False):
        self.cluster, self.strict = cluster, strict
        self._agent = agent = Agent(strict=strict)
        # An exception that comes and goes outside a step makes a handler nondeterministic.
        self._interruptions = INTERRUPTIONS[:2] if strict else INTERRUPTIONS
        self.interpreter = StrictRun if strict else Run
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
            for interruption in ("retry",) if where == "seen" else ("crash", "drain"):
                await self.run(program, seed, {number: interruption})
        for path in dict.fromkeys(one.path for run in plain.runs for one in run.seen):
            await self.run(program, seed, sleep_after=path)

    async def interrupt_at_random(self, seed, *, board=False):
        """Run the program of a seed once, with a few interruptions."""
        rng = random.Random(seed)
        program = draw(rng, rng.choice([4, 8, 12]))
        program = with_board(program, rng) if board else program
        plan = {rng.randrange(30): rng.choice(self._interruptions) for _ in range(4)}
        await self.run(("sequence", program, ("sleep", 100)), seed, plan)

    async def interrupt_messages_at_random(self, seed):
        """Do the same with a program that sends and receives."""
        rng = random.Random(seed)
        program = with_messages(draw(rng, rng.choice([4, 8, 12])), rng)
        plan = {rng.randrange(30): rng.choice(self._interruptions) for _ in range(4)}
        await self.run(("sequence", program, ("sleep", 100)), seed, plan)


@contextlib.asynccontextmanager
async def bench(*, strict=False):
    async with LocalCluster() as cluster:
        await cluster.client.limits.set(LIMIT, budget=Budget(10**12))
        yield Bench(cluster, strict=strict)


async def _main(seeds, strict):
    failed = 0
    for first in seeds[::50]:
        async with bench(strict=strict) as one:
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
    sys.exit(bool(asyncio.run(_main(chosen, "--strict" in sys.argv))))
