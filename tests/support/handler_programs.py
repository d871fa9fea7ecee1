"""Generated handlers: trees of durable calls and asyncio constructs, and an interpreter for them.

Every execution of a step draws a new value, duration and fate, so a step that runs again or gets
another step's outcome shows in what the handler observes."""

import asyncio
import random
import sys
from dataclasses import dataclass, field

from agentnode import (
    PermanentError,
    SideEffectNotDoneError,
    TaskCancelledError,
    TaskSuspended,
    WaitTimeoutError,
)
from tests.support.board_programs import call_board
from tests.support.message_programs import call_about_message

SIGNALS = ("a", "b")
LIMIT = "tokens"
FORMS = ("function", "lambda", "method", "key", "keywords")
GROUPS = ("gather", "gather_exceptions", "task_group", "race", "race_and_join", "as_completed")


def draw(rng, size=8, *, in_step=False, without=()):
    """Return a program with about `size` calls."""
    if size <= 1:
        leaves = [("step", rng.choice(FORMS), rng.randrange(2))] * 4 + [("once",)]
        if not in_step:
            leaves += [
                ("wait", rng.choice(SIGNALS), rng.choice([None, 0, 30, 400])),
                ("sleep", rng.choice([-5, 20, 300])),
                ("charge",),
                ("child",),
            ]
        return rng.choice([leaf for leaf in leaves if leaf[0] not in without])

    def parts(count):
        return [draw(rng, size // count, in_step=in_step, without=without) for _ in range(count)]

    match rng.choice(["sequence", "sequence", "group", "group", "try", "timeout", "loop", "other"]):
        case "sequence":
            return ("sequence", *parts(rng.choice([2, 3])))
        case "group":
            return (rng.choice(GROUPS), *parts(rng.choice([2, 3])))
        case "try":
            return ("try", *parts(3))
        case "timeout":
            how = rng.choice(["timeout", "wait_for"])
            body = draw(rng, size - 1, in_step=in_step, without=without)
            return (how, rng.choice([10, 25, 60, 500]), body)
        case "loop":
            return ("loop", rng.choice([2, 3]), parts(2)[0])
    if rng.random() < 0.5:
        return ("if", *parts(2))
    return ("nested", draw(rng, size // 2, in_step=True, without=without))


class StepError(Exception):
    pass


NOT_CAUGHT = (TaskCancelledError, PermanentError)


@dataclass(repr=False)
class Seen:
    """One observation. `kind` is "value", "timeout" (of a wait), "failure" or "derived"."""

    path: str
    outcome: str
    kind: str = field(compare=False)

    def __repr__(self):
        return f"{self.path}={self.outcome}"


class World:
    """What outlives the runs of one task. `tick` is awaited wherever it can be interrupted."""

    def __init__(self, seed, tick):
        self.rng = random.Random(seed)
        self.tick = tick
        self.drawn = 0
        self.effects = []
        self.children = {}
        self.received = []  # what the calls about messages have returned
        self.charged_in_steps = 0
        self.charged_late = 0  # by steps that had outlived their handler or its lease
        self.latest_run = None
        self.charged_outside = set()
        self.failed_attempts = 0
        self.sleep_after = None  # the path after which the handler also sleeps


class Account:
    def __init__(self, run, owner):
        self.run, self.owner = run, owner

    async def balance(self) -> str:
        return await self.run.work()


class Run:
    """One run of a program."""

    __module__ = "contextlib"  # the interpreter's own state is a library's, and not a call's data
    lambda_key = "lambda"

    def __init__(self, ctx, world, child=None):
        self._ctx, self._world, self._child_task = ctx, world, child
        world.latest_run = self
        # This makes the object, which every branch gets, differ from one attempt to the next.
        self._failed_before = world.failed_attempts
        self.seen = []
        self.is_over = False

    async def work(self, *args, **kwargs):
        world = self._world
        await world.tick("start")
        await asyncio.sleep(world.rng.choice([0, 0, 5, 10, 15, 25, 40, 70]) / 1_000)
        self._ctx.charge(LIMIT, 1)
        world.charged_in_steps += 1
        world.charged_late += self.is_over or world.latest_run is not self
        world.drawn += 1
        value = f"v{world.drawn}"
        await world.tick("end")
        if world.rng.random() < 0.25:
            raise world.rng.choice([StepError, KeyError, TimeoutError])(value)
        return value

    async def run(self, program, path):
        kind, *rest = program
        method = self._group if kind in GROUPS else getattr(self, f"_{kind}")
        value = await (method(path, kind, *rest) if kind in GROUPS else method(path, *rest))
        if path == self._world.sleep_after:
            await self._call(f"{path}+", self._ctx.sleep(1_000), "timeout")
        return value

    def _see(self, path, outcome, kind):
        if not self.is_over and not self._ctx.is_cancelled and "(" not in path:
            self.seen.append(Seen(path, outcome, kind))

    async def _call(self, path, call, kind="value"):
        try:
            value = await call
        except TaskSuspended:
            self.is_over = True
            raise
        except NOT_CAUGHT:
            raise
        except (Exception, asyncio.CancelledError) as error:
            is_wait = isinstance(error, WaitTimeoutError)
            text = "" if isinstance(error, asyncio.CancelledError) else str(error)
            self._see(path, f"{type(error).__name__} {text}", "timeout" if is_wait else "failure")
            raise
        if "(" not in path:
            await self._world.tick("recorded")
            self._see(path, repr(value), kind)
            await self._world.tick("seen")
        return value

    # ---- durable calls

    async def _step(self, path, form, argument):
        ctx = self._ctx
        match form:
            case "function":
                call = ctx.step(self.work, argument)
            case "keywords":
                call = ctx.step(self.work, number=argument)
            case "lambda":
                call = ctx.step(lambda: self.work(path), key=self.lambda_key)
            case "method":
                call = ctx.step(Account(self, argument).balance)
            case _:
                call = ctx.step(self.work, key=path)
        return await self._call(path, call)

    async def _nested(self, path, body):
        async def outer() -> str:
            return repr(await self.run(body, f"{path}("))

        return await self._call(path, self._ctx.step(outer))

    async def _once(self, path):
        async def act():
            await self._world.tick("start")
            if self._world.rng.random() < 0.15:
                raise SideEffectNotDoneError(path)
            self._world.effects.append(path)
            return await self.work()

        return await self._call(path, self._ctx.once(act, key=path))

    async def _wait(self, path, name, timeout_ms):
        return await self._call(path, self._ctx.wait(name, timeout_ms=timeout_ms))

    async def _sleep(self, path, duration_ms):
        return await self._call(path, self._ctx.sleep(duration_ms), "timeout")

    async def _charge(self, path):
        value = await self._step(path, "key", 0)
        if not self.is_over and not self._ctx.is_cancelled:
            self._ctx.charge(LIMIT, 1_000)
            self._world.charged_outside.add((self._world.failed_attempts, path))
        return value

    async def _board(self, path, call, timeout_ms):
        board = self._ctx.board.named(self._ctx.task_id)
        return await self._call(path, call_board(board, path, call, timeout_ms))

    async def _child(self, path):
        return await self._call(path, self._ctx.call(self._child_task, path))

    async def _message(self, path, *details):
        async def make():
            value = await call_about_message(self._ctx, path, *details)
            self._world.received.append(value)
            return value

        return await self._call(path, make())

    # ---- control flow

    async def _sequence(self, path, *parts):
        return [await self.run(part, f"{path}.{at}") for at, part in enumerate(parts)]

    async def _loop(self, path, times, body):
        return await self._sequence(path, *[body] * times)

    async def _if(self, path, then, otherwise):
        value = await self._step(f"{path}?", "function", 0)
        is_even = int(value[1:]) % 2 == 0
        return await self.run(then if is_even else otherwise, f"{path}.{is_even:d}")

    async def _try(self, path, body, handler, cleanup):
        try:
            return await self.run(body, f"{path}.try")
        except Exception as error:
            _pass_on(error)
            return await self.run(handler, f"{path}.except")
        finally:  # agentnode: ignore
            if not isinstance(sys.exception(), GeneratorExit):  # the worker has crashed
                await self.run(cleanup, f"{path}.finally")

    async def _timeout(self, path, limit_ms, body):
        try:
            async with asyncio.timeout(limit_ms / 1_000):
                return await self.run(body, f"{path}.t")
        except TimeoutError:
            self._see(path, "timed out", "derived")
            return "timed out"

    async def _wait_for(self, path, limit_ms, body):
        try:
            return await asyncio.wait_for(self.run(body, f"{path}.w"), limit_ms / 1_000)
        except TimeoutError:
            self._see(path, "timed out", "derived")
            return "timed out"

    async def _group(self, path, kind, *parts):
        work = [self.run(part, f"{path}.{at}") for at, part in enumerate(parts)]
        if kind == "task_group":
            async with asyncio.TaskGroup() as group:
                tasks = [group.create_task(one) for one in work]
            value = [task.result() for task in tasks]
        elif kind.startswith("gather"):
            value = await asyncio.gather(*work, return_exceptions=kind == "gather_exceptions")
            for one in value:
                _pass_on(one)
        else:
            value = await self._compete(kind, work)
        value = [type(one).__name__ if isinstance(one, BaseException) else one for one in value]
        self._see(path, repr(value), "derived")
        return value

    async def _compete(self, kind, work):
        tasks = list(map(asyncio.create_task, work))
        for task in tasks:
            task.add_done_callback(lambda done: done.cancelled() or done.exception())
        joins = kind != "race"
        try:
            if kind == "as_completed":
                return [await one for one in asyncio.as_completed(tasks)]
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            return [task.result() if task.done() else "lost" for task in tasks]
        except asyncio.CancelledError:
            joins = True
            raise
        except GeneratorExit:
            joins = False
            raise
        finally:
            for task in tasks:
                task.cancel()
            if joins:
                await asyncio.gather(*tasks, return_exceptions=True)


def _pass_on(error):
    if isinstance(error, BaseExceptionGroup):
        for one in error.exceptions:
            _pass_on(one)
    elif isinstance(error, NOT_CAUGHT):
        raise error
