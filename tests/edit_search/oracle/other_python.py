"""Starts runs under one Python version and finishes them under another.

    python3.15 -m tests.edit_search.oracle.other_python start FILE 200
    python3.16 -m tests.edit_search.oracle.other_python finish FILE

The file holds each trial with its ledger, and the log of its cluster. The source stays the same, so
no run may stop."""

from __future__ import annotations

import asyncio
import contextlib
import pickle
import sys
from collections.abc import AsyncIterator
from dataclasses import is_dataclass, replace
from datetime import datetime
from pathlib import Path
from typing import Any
from unittest import mock

from coord.replication.host.local import LocalReplicator
from coord.testing import LocalCluster
from coord.testing.cluster import START
from tests.edit_search.oracle.running import run_quietly
from tests.edit_search.oracle.search import draw, judged
from tests.edit_search.oracle.trial import Trial


@contextlib.asynccontextmanager
async def cluster_from(log: list[bytes], start: datetime) -> AsyncIterator[LocalCluster]:
    """Run a cluster that first applies the entries of `log`, and then appends to it."""

    class Replicator(LocalReplicator):
        async def start(self) -> None:
            for data in log:
                self._index += 1
                self._machine.apply(self._index, self._term, data)
            await super().start()

        def propose(self, data: bytes) -> asyncio.Future[object]:
            log.append(data)
            return super().propose(data)

    with mock.patch("coord.testing.cluster.LocalReplicator", Replicator):
        async with LocalCluster(seed=len(log), start=start) as cluster:
            yield cluster


class _Shown(str):
    """Stands in for an object of the program's module, of which the judge needs only the text."""

    __slots__ = ()

    def __repr__(self) -> str:
        return str(self)


def _error(name: str, base: type[BaseException], text: str) -> BaseException:
    return type(name, (base,), {})(text)


class Pickler(pickle.Pickler):
    def reducer_override(self, value: Any) -> Any:
        kind = type(value)
        if isinstance(value, BaseException) and kind.__module__ != "builtins":
            known = ("builtins", "asyncio.exceptions")
            base = next(one for one in kind.__mro__ if one.__module__ in known)
            return _error, (kind.__name__, base, str(value))
        if is_dataclass(kind) and not kind.__module__.startswith("tests."):
            return _Shown, (repr(value),)
        return NotImplemented


async def start(path: Path, count: int) -> bool:
    with path.open("wb") as file:
        for seed in range(count):
            case = replace(draw(seed), new=None, edit="another Python", may_stop=False)
            trial, log = Trial(case), []
            async with cluster_from(log, START) as cluster:
                await trial.start(cluster)
                if await trial.play(1 + seed % 3) is None:
                    Pickler(file).dump((case, trial, log, cluster.now))
    return False


async def finish(path: Path) -> bool:
    """Print the faulty runs, and return whether there are any."""
    count = faulty = 0
    with path.open("rb") as file:
        while file.peek(1):
            case, trial, log, now = pickle.load(file)
            async with cluster_from(log, now) as cluster:
                await trial.start(cluster)
                ending = await trial.finish()
            verdict = await judged(case, trial, ending)
            count += 1
            if verdict.faults:
                faulty += 1
                print(verdict)
    print(f"{count} runs were continued, and {faulty} have faults")
    return bool(faulty)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["start", name, number]:
            run_quietly(start(Path(name), int(number)))
        case ["finish", name]:
            run_quietly(finish(Path(name)))
        case _:
            sys.exit(__doc__)
