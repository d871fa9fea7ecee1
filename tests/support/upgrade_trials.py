"""Generated runs that the last release begins under its default rules, and this build continues.

    python -m tests.support.upgrade_trials FIRST:LAST    one trial of each kind for each seed

A trial moves between processes together with the log of its cluster, which is a crash for its
worker. The release takes a run back if this build has parked it, and takes every second one back
after this build has made some progress. Whichever finishes a run also judges it."""

from __future__ import annotations

import asyncio
import io
import pickle
import random
import sys
import tempfile
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from coord.client import Budget
from coord.testing.cluster import START
from tests.edit_search.oracle import search
from tests.edit_search.oracle import trial as oracle
from tests.edit_search.oracle.judge import faults
from tests.edit_search.oracle.other_python import Pickler, cluster_from
from tests.edit_search.oracle.running import run_quietly
from tests.support import handler_programs, replay_trials
from tests.support.old_build import LAST_COMMIT, ROOT, Build, extract


@dataclass
class Upgrade:
    """One trial. `state` is None once its run has ended."""

    seed: int
    state: bytes | None = None
    log: list[bytes] = field(default_factory=list)
    now: datetime = START
    parked: str = ""  # why this build has parked the run
    faults: list[str] = field(default_factory=list)

    async def begin(self) -> None:
        """Start the run under the default rules, and stop in its middle."""
        raise NotImplementedError

    async def resume(self, *, is_upgraded: bool, to_the_end: bool) -> None:
        raise NotImplementedError

    def _save(self, trial: object, log: list[bytes], now: datetime) -> None:
        Pickler(file := io.BytesIO()).dump(trial)
        self.state, self.log, self.now = file.getvalue(), list(log), now

    def _load(self) -> Any:
        state, self.state = self.state, None
        assert state is not None
        return pickle.loads(state)


class Story(Upgrade):
    """A program of the oracle's, whose judge knows no replay rule."""

    async def begin(self) -> None:
        case = replace(search.draw(self.seed), new=None)
        trial, log = oracle.Trial(case), []
        async with cluster_from(log, START) as cluster:
            await trial.start(cluster)
            if await trial.play(1 + self.seed % 3) is not None:
                return
            self._save(trial, log, cluster.now)
            await trial.finish()
        if trial.stops or await faults(trial.ledger):
            self.state = None  # the default rules get it wrong by themselves

    async def resume(self, *, is_upgraded: bool, to_the_end: bool) -> None:
        trial = self._load()
        trial.hand_over()
        async with cluster_from(self.log, self.now) as cluster:
            await trial.start(cluster)
            ending = await (trial.finish() if to_the_end else trial.play(4 + self.seed % 3))
            if is_upgraded and ending in (None, "parked"):
                self.parked = trial.stops[-1] if ending else ""
                self._save(trial, self.log, cluster.now)
                return
            ending = await trial.finish()
        self.faults += [f"{one.kind}: {one.text}" for one in await faults(trial.ledger)]
        if ending not in ("completed", "dead"):
            self.faults.append(f"the run is {ending}: {trial.stops}")


class _Interpreter(handler_programs.Run):
    """It follows both sets of rules, which differ for a key that several steps have."""

    __module__ = "contextlib"

    async def _step(self, path, form, argument):
        self.lambda_key = f"lambda {path}"
        return await super()._step(path, form, argument)


class _Trial(replay_trials.Trial):
    on_point = None

    async def _tick(self, where):
        if self.on_point is not None:
            self.on_point()
        await super()._tick(where)

    def __getstate__(self):
        runs = [SimpleNamespace(seen=one.seen) for one in self.runs]
        world = vars(self.world) | {"tick": None, "latest_run": None}
        return vars(self) | {"runs": runs, "world": world, "_bench": None, "on_point": None}

    def __setstate__(self, state):
        vars(self).update(state, world=handler_programs.World(0, None), crashed=True)
        vars(self.world).update(state["world"], tick=self._tick)


class Program(Upgrade):
    """A program of `handler_programs.py`, which must observe again what it has observed before."""

    async def begin(self) -> None:
        rng = random.Random(self.seed)
        program = "sequence", handler_programs.draw(rng, rng.choice([4, 8, 12])), ("sleep", 100)
        trial = _Trial(None, program, self.seed, {rng.randrange(30): "crash" for _ in range(2)})
        await self._play(trial, is_upgraded=False, points=rng.randrange(2, 16))

    async def resume(self, *, is_upgraded: bool, to_the_end: bool) -> None:
        points = None if to_the_end else 3 + self.seed % 7
        await self._play(self._load(), is_upgraded=is_upgraded, points=points)

    async def _play(self, trial: _Trial, *, is_upgraded: bool, points: int | None) -> None:
        """Continue for a number of the points at which a trial can be interrupted."""
        last = None if points is None else len(trial.points) + points

        def on_point() -> None:
            if self.state is None and len(trial.points) == last:
                self._save(trial, self.log, cluster.now)

        async with cluster_from(log := self.log, self.now) as cluster:
            client, bench = cluster.client, replay_trials.Bench(cluster, _Interpreter)
            bench._trial, bench._drain = trial, asyncio.Event()
            trial._bench, trial.on_point = bench, on_point
            if not trial.task_id:
                await client.limits.set(handler_programs.LIMIT, budget=Budget(10**12))
                trial.task_id = (await bench._program.submit()).task_id
            handle = bench._program.handle(trial.task_id)
            signals = bench.send_signals(handle, random.Random(self.seed), len(log) * 200)
            sending = asyncio.create_task(signals)
            if "'wait'" not in repr(trial.program):
                sending.cancel()
            for _ in range(600):
                await cluster.advance(1)
                task = await client.tasks.get(trial.task_id)
                if task.finished or self.state is not None or (is_upgraded and task.parked):
                    break
            sending.cancel()
            if self.state is None and is_upgraded and task.parked:
                self.parked = task.parked
                self._save(trial, log, cluster.now)
            if self.state is not None:
                return
            await cluster.advance(1.5)  # branches that were left behind end, and report charges
            ending = (
                task.last_error if task.finished else f"unfinished: {task.parked or task.state}"
            )
            try:
                trial.verify(ending, (await client.limits.get(handler_programs.LIMIT)).spent)
            except AssertionError as error:
                self.faults.append(str(error))


# ---- the release's part

_SCRIPT = """
import sys, agentnode, coord
sys.path.insert(0, {root!r})  # for the tests only, since both packages are imported
from tests.support.upgrade_trials import Path, continue_file
continue_file(Path({path!r}))
"""


def continue_file(path: Path) -> None:
    async def play() -> bool:
        for one in trials:
            await (one.resume(is_upgraded=False, to_the_end=True) if one.log else one.begin())
        return False

    trials = pickle.loads(path.read_bytes())
    with suppress(SystemExit):
        run_quietly(play())
    path.write_bytes(pickle.dumps(trials))


def _in_release(release: Build, trials: list[Upgrade]) -> list[Upgrade]:
    with tempfile.TemporaryDirectory() as folder:
        (path := Path(folder) / "trials").write_bytes(pickle.dumps(trials))
        release.run("-c", _SCRIPT.format(root=str(ROOT), path=str(path)), timeout_s=3_600)
        return pickle.loads(path.read_bytes())


def begin(release: Build, seeds: Iterable[int]) -> list[Upgrade]:
    """Return the trials whose runs the release has begun and not ended."""
    trials = [kind(seed) for seed in seeds for kind in (Story, Program)]
    return [one for one in _in_release(release, trials) if one.state is not None]


async def upgrade(trial: Upgrade, *, to_the_end: bool = False) -> Upgrade:
    """Return a copy of a trial that this build has continued."""
    trial = replace(trial, log=list(trial.log), faults=[])
    await trial.resume(is_upgraded=True, to_the_end=to_the_end or trial.seed % 2 == 0)
    return trial


def finish(release: Build, trials: list[Upgrade]) -> list[Upgrade]:
    """Return the trials once the release has finished those that are left."""
    ended = [one for one in trials if one.state is None]
    return ended + _in_release(release, [one for one in trials if one.state is not None])


async def search_seeds(seeds: range) -> bool:
    with tempfile.TemporaryDirectory() as folder:
        release = extract(LAST_COMMIT, Path(folder))
        trials = finish(release, [await upgrade(one) for one in begin(release, seeds)])
    for one in trials:
        if one.faults or one.parked:
            print(type(one).__name__, one.seed, one.parked, *one.faults, sep="\n  ")
    parked, faulty = (
        sum(bool(one.parked) for one in trials),
        sum(bool(one.faults) for one in trials),
    )
    print(f"{len(trials)} runs were continued, {parked} were parked, and {faulty} have faults")
    return bool(faulty)


if __name__ == "__main__":
    from tests.support import upgrade_trials  # the release must find the classes under this name

    run_quietly(upgrade_trials.search_seeds(range(*map(int, sys.argv[1].split(":")))))
