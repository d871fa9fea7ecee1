"""The detection of mute nodes: a node is paused, hangs, or is behind a link that swallows
everything.

The connection to such a node stays up, so only silence shows it. When a call that should be
answered at once is not, the client asks the node for its status on the same connection. If it does
not answer that either, the client gives up the connection with all its calls. They go elsewhere
under their old sequences. Calls that wait on purpose are not watched, but they are freed with the
others. A stream that may be silent for any time has its node asked now and then.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable
from itertools import count

from coord import clock
from coord.client.transport.alarm import Deadlines
from coord.client.transport.channel import ClientMethod, Connection
from coord.client.transport.errors import CoordError, DeadlineError
from coord.pb import cluster_pb2 as pb

NODE_STATUS = ClientMethod(
    "/coord.v1.Cluster/NodeStatus", pb.NodeStatusRequest, pb.NodeStatusResponse, alone=True
)

DOUBT_AFTER_S = 0.5
ANSWER_WITHIN_S = 1.0
ASK_AGAIN_AFTER_S = 1.0


class Liveness:
    """The watch over calls. `on_mute` is told of a node before its connection is given up."""

    def __init__(self, on_mute: Callable[[Connection], None]) -> None:
        self._on_mute = on_mute
        self._open: Counter[str] = Counter()  # watched calls under way, by address
        self._checks: dict[str, asyncio.Task[None]] = {}
        self._numbers = count()
        self._doubts: Deadlines[tuple[Connection, int]] = Deadlines(lambda key: self._doubt(key[0]))

    def begin(self, connection: Connection) -> int:
        """Watch a call that has gone out. `end` must follow, with the number returned."""
        self._open[connection.address] += 1
        watch = next(self._numbers)
        self._doubts.add((connection, watch), DOUBT_AFTER_S)
        return watch

    def end(self, connection: Connection, watch: int) -> None:
        """Stop watching a call that is over, however it ended."""
        self._doubts.discard((connection, watch))
        self._open[connection.address] -= 1

    async def close(self) -> None:
        self._doubts.clear()
        checks = list(self._checks.values())
        for check in checks:
            check.cancel()
        await asyncio.gather(*checks, return_exceptions=True)

    def _doubt(self, connection: Connection) -> None:
        address = connection.address
        if address not in self._checks:
            check = asyncio.get_running_loop().create_task(self._check(connection))
            self._checks[address] = check
            check.add_done_callback(lambda _: self._checks.pop(address))

    async def attend(self, connection: Connection) -> None:
        """Doubt a node now and then, until this is cancelled."""
        while True:
            await asyncio.sleep(clock.poll_ms() / 1_000)
            self._doubt(connection)

    async def _check(self, connection: Connection) -> None:
        while await self._answers(connection):
            await asyncio.sleep(ASK_AGAIN_AFTER_S)
            if not self._open[connection.address]:
                return

    async def _answers(self, connection: Connection) -> bool:
        """Ask a node for its status. If it is mute, give up the connection."""
        within_s = ANSWER_WITHIN_S * connection.patience.factor
        try:
            await connection.call(NODE_STATUS, pb.NodeStatusRequest(), within_s)
        except DeadlineError:
            connection.patience.raise_it()
            self._on_mute(connection)
            await connection.close()
            return False
        except CoordError:
            return False  # the node is gone or refuses: its calls learn that by themselves
        return True
