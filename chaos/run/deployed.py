"""A run against a cluster that the user has deployed. The operator causes the faults.

The run has a namespace of its own, and every name and key that it creates starts with that
namespace and a slash. Its cleanup deletes only such names.
"""

from __future__ import annotations

import asyncio
import contextlib
import secrets
from collections.abc import Callable
from dataclasses import replace

from chaos.about import about_now
from chaos.histories.lateness import Sleeper
from chaos.histories.recorder import Recorder
from chaos.run.fault_command import FaultCommand
from chaos.run.probe import KEY, Probe
from chaos.run.runner import DeployedRecord, Run, RunOptions, RunRecord
from chaos.run.settle import CheckedAfter
from chaos.testbed.cluster import ClusterError, to_the_end
from chaos.workloads.base import Surroundings
from coord.client import (
    Client,
    ClusterStatus,
    CoordError,
    NotFoundError,
    PermissionDeniedError,
    SessionExpiredError,
)

STATUS_TIMEOUT_MS = 3_000
CLEAN_WITHIN_S = 60.0
RIGHTS = "use a token with the role operator@*"


def new_namespace() -> str:
    return f"chaos-{secrets.token_hex(6)}"


async def status_of(endpoints: str, namespace: str) -> ClusterStatus:
    """Return the cluster's status without writing to it. Raises ClusterError."""
    try:
        async with Client(endpoints, namespace=namespace, use_session=False) as client:
            return await client.cluster.status()
    except (CoordError, ValueError) as error:
        raise ClusterError(f"cannot test the cluster at {endpoints}: {error}") from None


class DeployedRun(Run):
    """A run against `options.cluster`. `left_behind` says why the run's data may still be in the
    cluster, and is empty if it is not."""

    def __init__(
        self,
        options: RunOptions,
        status: ClusterStatus,
        namespace: str,
        on_tick: Callable[[Run], None] | None = None,
    ) -> None:
        self._prefix = f"{namespace}/"
        workload = replace(options.workload, prefix=self._prefix)
        super().__init__(replace(options, nodes=len(status.members), workload=workload), on_tick)
        self.probe = Probe(self._prefix + KEY)
        self.left_behind = ""
        self._namespace = namespace
        self._found = DeployedRecord(status.cluster_id, namespace)
        self._node_ids = [member.id for member in status.members]
        self._observer = self._connect("roles", use_session=False, timeout_ms=STATUS_TIMEOUT_MS)

    async def go(self) -> RunRecord:
        """Carry out the run. Raises ClusterError if the cluster rejects it."""
        self._about = await asyncio.to_thread(about_now)
        (self.options.out / "logs").mkdir(parents=True, exist_ok=True)
        with (self.options.out / "history.jsonl").open("w", encoding="utf-8") as history:
            self.recorder = Recorder(history)
            async with self._observer, self._ticking():
                await self._check_rights()
                self.left_behind = "the cleanup was interrupted"
                try:
                    return await self._test()
                except CoordError as error:
                    raise ClusterError(f"the cluster rejected the workload: {error}") from None
                finally:
                    self.phase = "stopping"
                    await to_the_end(self._clean_up())

    async def _check_rights(self) -> None:
        """Fail before anything is written if the caller could not delete it afterwards."""
        try:
            async with self._connect("rights", use_session=False) as client:
                await client.kv.delete_prefix(self._prefix)
                with contextlib.suppress(NotFoundError):
                    await client.queues.delete(self._prefix + KEY)
        except CoordError as error:
            remedy = f"; {RIGHTS}" if isinstance(error, PermissionDeniedError) else ""
            raise ClusterError(f"cannot test {self.options.cluster}: {error}{remedy}") from None

    async def _test(self) -> RunRecord:
        options, recorder = self.options, self.recorder
        around = Surroundings(self._connect, recorder, asyncio.Event())
        for workload in self._workloads:
            await workload.prepare(around)
        command = FaultCommand(options, recorder)
        self.driver = command
        self.phase = "load and faults" if options.fault_command else "load"
        with Sleeper() as sleeper:
            try:
                await self._load(around, command.run, ends_with_faults=True)
                await command.wait()
            finally:
                await to_the_end(command.stop())
            self.phase = "reading the final state"
            healed_ns = recorder.now_ns()
            write_ms = await self._read_final_state(around)
        self._found.fault_command = command.result
        after = CheckedAfter(healed_ns, write_ms, {}, "", (), finished=write_ms is not None)
        return replace(self._record(after, sleeper.so_far), deployed=self._found)

    def _client(self, name: str, **settings: object) -> Client:
        return Client(
            self.options.cluster,
            name=self._prefix + name,
            namespace=self._namespace,
            **settings,  # type: ignore[arg-type]
        )

    async def _states(self, at_ns: int) -> dict[str, str]:
        states = dict.fromkeys(self._node_ids, "no answer")
        with contextlib.suppress(CoordError):
            status = await self._observer.cluster.status()
            states |= {one.id: one.role for one in status.members if one.role}
        return states

    async def _clean_up(self) -> None:
        clock = asyncio.get_running_loop().time
        deadline = clock() + CLEAN_WITHIN_S
        async with self._connect("cleanup", use_session=False) as client:
            while clock() < deadline:
                try:
                    await _delete_all(client, self._prefix)
                except CoordError as error:
                    self.left_behind = str(error)
                    await asyncio.sleep(0.5)
                else:
                    self.left_behind = ""
                    return


async def _delete_all(client: Client, prefix: str) -> None:
    """Delete everything whose name starts with the prefix. Sessions go first, so that no delayed
    write can follow, and schedules next, because they create tasks."""
    for session in await client.sessions.list():
        if session.name.startswith(prefix):
            with contextlib.suppress(SessionExpiredError):
                await client.sessions.close(session.session_id)
    for schedule in await client.schedules.list(prefix):
        await client.schedules.delete(schedule.name)
    for queue in await client.queues.list():
        if queue.queue.startswith(prefix):
            await client.queues.delete(queue.queue, force=True)
    for topic in await client.topics.list(prefix):
        await client.topics.delete(topic.name, force=True)
    for limit in await client.limits.list():
        if limit.name.startswith(prefix):
            await client.limits.delete(limit.name)
    await client.kv.delete_prefix(prefix)
