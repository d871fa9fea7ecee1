"""Runs a generated handler up to a wait, edits one of its steps, and lets it continue.

An edit must park the run. It must then end with its recorded past after a rollback or `--keep`, and
must end at all after an operator's rerun. `agentnode check` must predict whether it is parked, both
before and after the last signal, unless an edit leaves it undecided.

python -m tests.support.edit_trials FIRST:LAST
"""

import asyncio
import contextlib
import logging
import random
import sys
from collections import Counter
from unittest import mock

import structlog

from agentnode import Agent, Context, Retry
from agentnode.offline.check import Check
from agentnode.offline.compare import compare
from coord.client import Budget
from coord.client.runs.recordings import read_recording
from coord.testing import LocalCluster
from tests.support.handler_programs import LIMIT, NOT_CAUGHT, SIGNALS, Run, World, draw

EDITS = ("prompt", "setting", "rename", "add", "remove")
# What a step is added to or removed from. Elsewhere, that changes the order of a race.
IN_ORDER = ("sequence", "loop", "if", "try", "gather_exceptions", "step")


def added(path):
    return path


def logged(path):
    return path


class EditedRun(Run):
    """Its steps have distinct arguments, as prompts do. `edit` applies to the step at `target`."""

    __module__ = "contextlib"

    def __init__(self, ctx, world, child, edit="none", target=""):
        super().__init__(ctx, world, child)
        self._edit, self._target = edit, target
        self.kinds = {}

    async def run(self, program, path):
        self.kinds[path] = program[0]
        return await super().run(program, path)

    async def renamed(self, *args):
        return await self.work(*args)

    async def _step(self, path, form, argument):
        if form == "key":
            self.kinds[path] = "key"
            return await super()._step(path, form, argument)
        self.kinds[path] = "step"
        edit = self._edit if path == self._target else "none"
        for function in {"add": (added, logged), "remove": ()}.get(edit, (logged,)):
            await self._ctx.step(function, path)
        function = self.renamed if edit == "rename" else self.work
        prompt = "edited" if edit in ("prompt", "setting") else "original"
        return await self._call(path, self._ctx.step(function, path, prompt))

    def targets(self, edit):
        """Return the steps that have succeeded, and to which an edit can apply."""
        kinds = self.kinds
        found = [one.path for one in self.seen if one.kind == "value"]
        found = [path for path in found if kinds.get(path) == "step"]
        if edit in ("add", "remove"):
            races = tuple(at for at, kind in kinds.items() if kind not in IN_ORDER)
            return [path for path in found if not path.startswith(races)]
        return found


class EditTrial:
    def __init__(self, cluster, seed, previews=False):
        self._previews, self.verdicts = previews, []
        self._cluster, self._rng = cluster, random.Random(seed)
        self._program = draw(self._rng, self._rng.choice([4, 8, 12]))
        self._world = World(seed, self._tick)
        self._runs = []
        self._is_waiting = asyncio.Event()

    async def _tick(self, where):
        return

    def _release(self, edit="none", target=""):
        agent = Agent()

        @agent.task()
        async def child(ctx: Context, path: str) -> str:
            self._world.children[ctx.task_id] = path
            return f"child {path}"

        async def program(ctx: Context) -> None:
            self._runs.append(run := EditedRun(ctx, self._world, child, edit, target))
            try:
                await run.run(self._program, "p")
            except NOT_CAUGHT:
                raise
            except Exception:
                ctx.check_cancelled()
            finally:
                was_over, run.is_over = run.is_over, True
            if not was_over:
                self._is_waiting.set()
            await ctx.wait("approved")

        # All programs share one interpreter, so an edit has to be made to look like one.
        source = "same" if edit in ("none", "setting") else "edited"
        with mock.patch("agentnode.handler.registry.source_mark", return_value=source):
            return agent, agent.task(retry=Retry(1))(program)

    async def _until_waiting(self, task):
        for number in range(500):
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(self._rng.choice([0.025, 0.1, 0.35, 2])):
                    await self._is_waiting.wait()
                await self._cluster.advance(5)
                return
            await task.signal(self._rng.choice(SIGNALS), f"s{number}")
        raise AssertionError("the run did not reach its last wait")

    async def _check(self, agent):
        report = await Check(agent.registry, self._cluster.client, ["default"]).run()
        (verdict,) = report.counts
        return verdict

    async def _difference(self, agent, task):
        recording = await read_recording(self._cluster.client, task.task_id)
        return (await compare(agent.registry, recording, None)).difference

    async def _approve_between_checks(self, task, edit, target, about):
        old, new = self._release()[0], self._release(edit, target)[0]
        assert await self._check(old) == "continue", f"check of unchanged code: {about}"
        assert not (found := await self._difference(old, task)), f"{found}: {about}"
        assert edit == "none" or await self._difference(new, task), f"replay matched: {about}"
        self.verdicts = [await self._check(new)]
        await task.signal("approved")
        self.verdicts.append(await self._check(new))

    async def run(self):
        """Return the edit, and how the run has ended."""
        cluster, tasks = self._cluster, self._cluster.client.tasks
        old, program = self._release()
        async with cluster.work(old):
            task = await program.submit()
            await self._until_waiting(task)
        before = self._runs[-1]
        edit = self._rng.choice([one for one in EDITS if before.targets(one)] or ["none"])
        target = self._rng.choice(before.targets(edit) or [""])
        about = f"{edit} at {target!r} in {self._program}"
        if self._previews:
            await self._approve_between_checks(task, edit, target, about)
        else:
            await task.signal("approved")
        async with cluster.work(self._release(edit, target)[0]):
            await cluster.advance(150)
            why = await tasks.explain(task.task_id)
            ending = "continued"
            real = "parked" if "PARKED" in why.reasons else "continue"
            allowed = {real} if edit == "none" else {real, "undecided"}
            assert {*self.verdicts} <= allowed, f"check said {self.verdicts}: {about}"
            assert (real == "parked") == (edit != "none"), f"{why.summary}: {about}"
            if edit != "none":
                ending = self._rng.choice(["rolled back", "kept", "rerun"])
            # A timeout around the edited step can fire before the replay finds the difference. The
            # reason then advises a rollback.
            if "replays have not reached" in why.summary:
                ending = "rolled back"
            if ending == "kept":
                await tasks.resolve(task.task_id, keep=True)
            elif ending == "rerun":
                self._is_waiting.clear()
                await tasks.resolve(task.task_id, rerun=True)
                await self._until_waiting(task)
                assert (await task.status()).name != "COMPLETED", f"not asked again: {about}"
                await task.signal("approved")
            await cluster.advance(150)
            state = await tasks.get(task.task_id)
            assert ending == "rolled back" or state.state.name == "COMPLETED", (
                f"{ending}: {state.parked or state.last_error.splitlines()[:1]}: {about}"
            )
        async with cluster.work(old):
            await task.result(timeout_ms=150_000)
        if ending != "rerun":
            seen = self._runs[-1].seen
            if edit == "add":  # while the new step runs, an abandoned branch gets further
                seen = [one for one in seen if one.path in {old.path for old in before.seen}]
            past, now = (sorted(map(repr, one)) for one in (before.seen, seen))
            assert now == past, f"{ending}, and saw\n  {now}\nafter\n  {past}\n{about}"
        repeated = Counter([*self._world.effects, *self._world.children.values()])
        assert max(repeated.values(), default=1) == 1, f"{repeated}: {about}"
        return edit, ending


async def run_edited(seed, *, previews=False):
    async with LocalCluster() as cluster:
        await cluster.client.limits.set(LIMIT, budget=Budget(10**12))
        trial = EditTrial(cluster, seed, previews)
        return *await trial.run(), *trial.verdicts


async def _main(seeds):
    endings = Counter()
    for seed in seeds:
        try:
            endings[await run_edited(seed, previews=True)] += 1
        except Exception as error:
            endings["failed"] += 1
            print(f"seed {seed}: {type(error).__name__}: {error}\n", flush=True)
    print(dict(endings))
    return endings["failed"]


if __name__ == "__main__":
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    logging.getLogger("asyncio").setLevel(logging.CRITICAL)
    sys.exit(bool(asyncio.run(_main(range(*map(int, sys.argv[1].split(":")))))))
