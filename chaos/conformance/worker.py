"""The worker under test: one process tree at a time, and the faults that it can be given."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Iterator

from chaos.testbed.cluster import ClusterUnderTest
from chaos.testbed.commands import last_lines
from chaos.testbed.proxy import CLEAR, CUT
from coord.client import Client, SessionExpiredError
from coord.localcluster.processes import ProcessState


class WorkerUnderTest:
    """Runs `command` against `cluster`. `client` is the suite's own, which no fault affects."""

    def __init__(
        self, command: str, cluster: ClusterUnderTest, client: Client, ledger_address: str
    ) -> None:
        self._command, self._ledger_address = command, ledger_address
        self._cluster, self._workers, self._client = cluster, cluster.workers, client
        self._names: dict[int, str] = {}  # by the length of the lease
        self._lease_ms = 0
        self._name = ""  # empty unless the worker is expected to run

    async def start(self, lease_ms: int) -> None:
        """Start the worker, unless it is running with this lease already."""
        if self._name and self._lease_ms == lease_ms:
            return
        await self.kill()
        if lease_ms in self._names:
            self._workers.start(self._names[lease_ms])
        else:
            environment = {
                "CONFORMANCE_LEDGER": self._ledger_address,
                "CONFORMANCE_LEASE_MS": str(lease_ms),
            }
            self._names[lease_ms] = self._workers.add(self._command, environment)
        self._name, self._lease_ms = self._names[lease_ms], lease_ms

    async def kill(self) -> None:
        """Kill the worker, and end its leases without waiting for them to expire."""
        self._name = ""
        for name in self._names.values():
            await self._workers.kill(name)
        await self.close_sessions()

    async def crash(self) -> None:
        """Kill the worker, and start a new one."""
        await self.kill()
        await self.start(self._lease_ms)

    def terminate(self) -> None:
        """Send SIGTERM. From now on, an exit is no failure."""
        self._workers.terminate(self._name)
        self._name = ""

    @property
    def has_exited(self) -> bool:
        return all(self._workers.state(one) is ProcessState.DOWN for one in self._names.values())

    def unexpected_exit(self) -> str:
        """Describe the worker's exit, if it has exited although it should be running."""
        if not self._name or not self.has_exited:
            return ""
        last = " | ".join(line.strip() for line in last_lines(self._workers.log_path(self._name)))
        code = self._workers.exit_code(self._name)
        return f"the worker exited with status {code}" + (f": {last}" if last else "")

    async def close_sessions(self) -> None:
        for session in await self._client.sessions.list():
            if session.session_id != self._client.session_id:
                with contextlib.suppress(SessionExpiredError):
                    await self._client.sessions.close(session.session_id)

    @contextlib.asynccontextmanager
    async def frozen(self) -> AsyncIterator[None]:
        await self._workers.pause(self._name)
        try:
            yield
        finally:
            self._workers.resume(self._name)

    @contextlib.contextmanager
    def partitioned(self) -> Iterator[None]:
        """Hold back all traffic between the worker and the nodes."""
        self._workers.cut(self._name)
        try:
            yield
        finally:
            self._workers.reconnect(self._name)

    @contextlib.asynccontextmanager
    async def losing_replies(self) -> AsyncIterator[None]:
        """Deliver the worker's requests but not their replies, and then reset its connections."""
        links = [self._cluster.links.between(node, self._name) for node in self._cluster.node_ids]
        for link in links:
            link.set(CUT)
        try:
            yield
        finally:
            # A link that is cleared before its connections are gone would deliver the replies.
            while any(link.streams for link in links):
                for link in links:
                    link.reset()
                await asyncio.sleep(0.001)
            for link in links:
                link.set(CLEAR)
