"""The disaster scenario: a backup under load, the loss of all nodes, and a restore.

Each backup is restored twice, and each round continues on the restored cluster. So the scenario
also covers the same file restored again, and the restore of a restored cluster."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
import random
import shutil
import subprocess
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from pathlib import Path
from typing import Final, Protocol, TypeVar

from chaos.checkers.restore import Ledger, Observed, check_restore
from chaos.checkers.result import CheckResult
from coord.client import Client, CoordError, DefiniteError, TaskHandle, TaskState
from coord.localcluster import LocalCluster, LocalClusterError
from coord.localcluster.launch import node_environment

T = TypeVar("T")

_QUEUE: Final = "disaster"
_PREFIX: Final = "disaster/"
_CLIENTS: Final = 3
_TTL_MS: Final = 600_000
_SIZES: Final = (10, 100, 3_000)  # the largest values are stored outside the state
_PAGE: Final = 100


class Site(Protocol):
    """The machines of a running cluster."""

    @property
    def endpoints(self) -> Sequence[str]: ...

    async def destroy(self) -> None:
        """Kill all nodes and delete their data."""
        ...

    async def restore(self, file: str) -> None:
        """Restore every node from a backup, and start them."""
        ...


class LocalSite:
    """A `Site` of real processes, which are restored with the real command."""

    def __init__(self, cluster: LocalCluster) -> None:
        self._cluster = cluster
        self.endpoints = cluster.endpoints

    async def destroy(self) -> None:
        await asyncio.to_thread(self._destroy)

    async def restore(self, file: str) -> None:
        await asyncio.to_thread(self._restore, file)

    def _destroy(self) -> None:
        for node_id in self._cluster.node_ids:
            self._cluster.kill(node_id)
        for node_id in self._cluster.node_ids:
            shutil.rmtree(self._cluster.data_directory(node_id))

    def _restore(self, file: str) -> None:
        for node_id in self._cluster.node_ids:
            config = self._cluster.directory / node_id / "node.toml"
            command = [sys.executable, "-P", "-m", "coord.cli", "backup", "restore", file]
            done = subprocess.run(
                [*command, "--config", str(config)],
                env=node_environment(os.environ),
                capture_output=True,
                text=True,
                check=False,
            )
            if done.returncode:
                raise LocalClusterError(f"the restore of {node_id} failed: {done.stderr.strip()}")
        self._cluster.up()


async def run_disaster(
    site: Site, backups: Path, *, rounds: int, steps: int, seed: int
) -> AsyncIterator[CheckResult]:
    """Yield the result of each restore. Clients do at least `steps` steps before a backup, and as
    many after it."""
    old, rng = Ledger(), random.Random(seed)
    for _ in range(rounds):
        promised, file = await _back_up_under_load(site, backups, old, steps, rng)
        for is_repeat in (False, True):
            if is_repeat:
                await site.destroy()
            await site.restore(file)
            async with Client(site.endpoints) as client:
                seen = await _observe(client, old)
            yield check_restore(promised, old, seen)
            found = seen.found
            old.keys, old.payloads, old.results = found.keys, found.payloads, found.results
            old.leases += found.leases
            old.locks += found.locks
            old.issued += found.issued


async def _back_up_under_load(
    site: Site, backups: Path, ledger: Ledger, steps: int, rng: random.Random
) -> tuple[Ledger, str]:
    """Take a backup, and destroy the cluster, while clients write. Return what the backup must
    have, and its file."""
    done: asyncio.Queue[CoordError | None] = asyncio.Queue()

    async def wait_for_steps() -> None:
        for _ in range(done.qsize() + steps):
            if (error := await done.get()) is not None:
                raise error

    async with contextlib.AsyncExitStack() as stack:
        for _ in range(_CLIENTS):
            client = Client(site.endpoints, session_ttl_ms=_TTL_MS, end_session=False)
            await stack.enter_async_context(client)
            work = _work(client, ledger, random.Random(rng.random()), done.put_nowait)
            stack.callback(asyncio.create_task(work).cancel)
        await wait_for_steps()
        promised = ledger.data()
        file = (await client.backups.create(backups)).path
        await wait_for_steps()
        await site.destroy()
    return promised, file


async def _work(
    client: Client, ledger: Ledger, rng: random.Random, report: Callable[[CoordError | None], None]
) -> None:
    """Write until the first error. Every second task stays claimed, and every lock stays held."""
    try:
        ledger.issued.append(await client.open_session())
        for step in itertools.count():
            name, value = f"{_PREFIX}{rng.getrandbits(64):x}", rng.randbytes(rng.choice(_SIZES))
            ledger.issued.append(await client.kv.put(name, value))
            ledger.keys[name] = value
            task = await client.tasks.submit(
                _QUEUE, value, max_attempts=1, max_lost_leases=1, retention_ms=_TTL_MS * 10
            )
            ledger.payloads[task.task_id] = value
            ledger.issued.append(int(task.task_id[1:]))
            for claim in await client.tasks.claim([_QUEUE], lease_ttl_ms=_TTL_MS):
                ledger.leases.append((claim.task_id, claim.fencing_token))
                ledger.issued.append(claim.fencing_token)
                if step % 2:
                    await client.tasks.complete(claim, value[::-1])
                    ledger.results[claim.task_id] = value[::-1]
            await _lock(client, ledger, name)
            report(None)
    except CoordError as error:
        report(error)


async def _lock(client: Client, ledger: Ledger, name: str) -> None:
    grant = await client.locks.acquire(name)
    if grant is not None:
        ledger.locks.append((name, grant.fencing_token))
        ledger.issued.append(grant.fencing_token)


async def _observe(client: Client, old: Ledger) -> Observed:
    """Read everything, and try the old tokens: on hold, and when others hold the same things."""
    seen = Observed()
    found = seen.found
    found.issued.append(await client.open_session())
    found.keys = {pair.key.decode(): pair.value for pair in await client.kv.get_prefix(_PREFIX)}
    await _try_tokens(client, old, seen)
    held = await client.tasks.claim([_QUEUE], lease_ttl_ms=_TTL_MS)
    seen.claimed_on_hold = [claim.task_id for claim in held]
    await client.cluster.resume()
    while more := await client.tasks.claim([_QUEUE], max_tasks=_PAGE, lease_ttl_ms=_TTL_MS):
        held += more
    for claim in held:
        found.payloads[claim.task_id] = claim.payload
        found.leases.append((claim.task_id, claim.fencing_token))
        found.issued.append(claim.fencing_token)
        if claim.attempt > 1:
            seen.used_attempts.append(claim.task_id)
    await _unless_refused(_lock(client, found, name) for name in dict(old.locks))
    await _try_tokens(client, old, seen)
    for task in await _unless_refused(map(client.tasks.get, old.payloads | old.results)):
        if task.state is TaskState.COMPLETED:
            found.results[task.task_id] = task.result
    found.issued.append(await client.kv.put("after the restore", b""))
    # A session that ends would cost each task its only lost lease.
    await _unless_refused(client.tasks.release(claim) for claim in held)
    return seen


async def _try_tokens(client: Client, old: Ledger, seen: Observed) -> None:
    async def complete(lease: tuple[str, int]) -> tuple[str, int]:
        await client.tasks.complete(TaskHandle(*lease), b"stale")
        return lease

    async def unlock(lock: tuple[str, int]) -> tuple[str, int]:
        await client.locks.release_by_token(*lock)
        return lock

    seen.accepted_tokens += await _unless_refused(map(complete, old.leases))
    seen.accepted_tokens += await _unless_refused(map(unlock, old.locks))


async def _unless_refused(calls: Iterable[Awaitable[T]]) -> list[T]:
    """Return the results of the calls that the cluster accepts. Any other failure is raised: it
    must not pass for a refusal."""
    results, rest = [], iter(calls)
    while some := list(itertools.islice(rest, _PAGE)):
        for outcome in await asyncio.gather(*some, return_exceptions=True):
            if not isinstance(outcome, BaseException):
                results.append(outcome)
            elif not isinstance(outcome, DefiniteError) or outcome.retryable:
                raise outcome
    return results
