"""The runs of the other nodes. A peer is refused if it claims a run that it cannot be in any more.

Each run of a node has a number, which is one more than the last one in its data directory, and an
id drawn at random. A peer that claims an earlier run than the last one seen was started from an
older copy of its directory. It has forgotten what it promised since then, so it would vote twice or
lose entries that it had acknowledged. Two ids for the same number mean that two copies of a
directory were started. The runs of a copy are counted as well, so a node also reports the ids of
its last runs.

A copy that was made during the latest run, such as a volume snapshot, passes these checks. Only the
leader can detect it: its log ends before an entry that the node acknowledged in that run.

A node with a new directory has promised nothing. It may count from any number, and is told where to
start (`JoinProtocol`). Pure.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from coord.replication.peers.handshake import Hello, Refusal, RefusedError
from coord.replication.raft.plausibility import latest_run
from coord.replication.raft.replica_ports import OwnRun
from coord.storage.wal import PeerRun

MAX_REMEMBERED = 64


class PeerRuns:
    """The known runs of the peers. `changed()` is called when there is something new to store.
    `wall_ms()` is the clock of this machine. `acknowledged(node_id, run number)` returns a log
    index that the run is known to have stored permanently, or 0."""

    def __init__(
        self,
        known: Mapping[str, PeerRun] | None = None,
        *,
        changed: Callable[[], None] = lambda: None,
        wall_ms: Callable[[], int] = lambda: 0,
        acknowledged: Callable[[str, int], int] = lambda node_id, number: 0,
    ) -> None:
        self._known = dict(known or {})
        self._changed = changed
        self._wall_ms = wall_ms
        self._acknowledged = acknowledged

    @property
    def known(self) -> dict[str, PeerRun]:
        """The last known run of each peer, by node id."""
        return dict(self._known)

    def take(self, hello: Hello, own: OwnRun) -> None:
        """Accept the run of a peer that connects. Raises RefusedError if it cannot be right."""
        node_id, number = hello.node_id, hello.boot_id
        last, drawn = self._known.get(node_id, (0, ""))
        limit = latest_run(self._wall_ms(), own.boot_id, last)
        if number > limit:
            raise RefusedError(Refusal.BEYOND_REASON, _beyond(node_id, number, limit))
        if not hello.is_new:
            if number < last:
                raise RefusedError(Refusal.OLDER_COPY, _older(node_id, number, last))
            if number == last and hello.run_id != drawn:
                raise RefusedError(Refusal.CLONE, _clone(node_id, number))
            if any(other == last and its_id != drawn for other, its_id in hello.runs):
                raise RefusedError(Refusal.OLDER_COPY, _branched(node_id, number, last))
            if hello.run_id != drawn and any(its_id == drawn for _, its_id in hello.runs):
                self._check_log(hello, last)
        if number >= last and (number, hello.run_id) != (last, drawn):
            self._remember(node_id, (number, hello.run_id))

    def _check_log(self, hello: Hello, previous_run: int) -> None:
        """Refuse a peer that lacks entries which a previous run with its directory acknowledged."""
        found, needed = hello.recovered_index, self._acknowledged(hello.node_id, previous_run)
        if found < needed:
            raise RefusedError(Refusal.OLDER_COPY, _shorter(hello.node_id, found, needed))

    def _remember(self, node_id: str, run: PeerRun) -> None:
        self._known.pop(node_id, None)
        while len(self._known) >= MAX_REMEMBERED:
            del self._known[next(iter(self._known))]  # the one not heard of for the longest time
        self._known[node_id] = run
        self._changed()


def _older(node_id: str, number: int, last: int) -> str:
    return (
        f"node {node_id!r} connected as run {number} but has already been seen in run {last}: its "
        "data directory is an older copy (a restored backup or machine image), or two processes "
        f"are running as {node_id!r}, each with its own copy"
    )


def _branched(node_id: str, number: int, last: int) -> str:
    return (
        f"node {node_id!r} connected as run {number}, but its run {last} is not the run {last} "
        "that was seen before: its data directory is an older copy that was started several times"
    )


def _shorter(node_id: str, found: int, needed: int) -> str:
    return (
        f"node {node_id!r} started with a log that ends at entry {found}, but it has already "
        f"acknowledged entry {needed}: its data directory is an older copy (a restored volume "
        "snapshot or machine image), or its disk has lost synced writes"
    )


def _clone(node_id: str, number: int) -> str:
    return (
        f"a different process was seen in run {number} of node {node_id!r}: two copies of its data "
        "directory were started, possibly one from a restored backup or machine image"
    )


def _beyond(node_id: str, number: int, limit: int) -> str:
    return (
        f"run {number} of node {node_id!r} is implausible (expected at most {limit}): a new data "
        "directory takes its first run number from the clock, so compare the clocks of the machines"
    )


COPY_ADVICE = (
    "This node is stopping because it has lost the votes and writes that it acknowledged after the "
    "copy was made. What to do: if another process is running as this node, find out which one has "
    "the right directory, stop the other permanently, and restart the right one. If there is no "
    "other process, or the directory is rejected again, move it away and start this node with an "
    "empty one: it copies the state from the other nodes and resumes voting when that is safe"
)
