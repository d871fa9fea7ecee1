"""A state machine with a large state, and the requests of one session."""

from __future__ import annotations

import gc
import time
from dataclasses import dataclass
from typing import Any

from coord.core.base.levels import HIGHEST_LEVEL
from coord.core.batch import Batch, Reply, Request
from coord.core.cluster.commands import RaiseLevel
from coord.core.kv.writes import KvPut
from coord.core.machine import Machine
from coord.core.sessions.commands import OpenSession, SessionOpened
from coord.node.codec.envelope import EnvelopeItem, encode_envelope, to_batch
from coord.node.codec.row import Kind
from coord.node.codec.tasks.commands import TaskKind
from coord.pb import task_pb2

HOUR_MS = 3_600_000


@dataclass(frozen=True, slots=True)
class Measured:
    """One applied entry: its reply, and the processor time for decoding and applying it."""

    reply: Any
    decode_ms: float
    apply_ms: float

    @property
    def total_ms(self) -> float:
        return self.decode_ms + self.apply_ms


class World:
    """A state machine with one session, and `keys` keys that were each written twice."""

    def __init__(self, keys: int) -> None:
        self.machine = Machine()
        self.sequence = 0
        self._apply(Batch(1, 1, [Request(RaiseLevel(HIGHEST_LEVEL))]))
        self.session_id = self.open_session()
        self.keys = keys
        for value in (b"v" * 50, b"w" * 50):
            for number in range(keys):
                self._apply(Batch(1, 1, [Request(KvPut(key(number), value))]))

    def open_session(self) -> int:
        """Open another session, and return its id."""
        nonce = b"%d" % self.machine.revision  # with an equal one, it would be the same session
        opened = self._apply(Batch(1, 1, [Request(OpenSession(24 * HOUR_MS, nonce))]))[0]
        assert isinstance(opened, SessionOpened)
        return opened.session_id

    def run(self, kind: Kind, message: Any, session_id: int = 0) -> Measured:
        """Apply one request as a follower does, from the bytes of its log entry. Without a session,
        it is that of the world."""
        self.sequence += 1
        raw = message.SerializeToString()
        state = self.machine.state
        item = EnvelopeItem(
            kind,
            "",
            session_id or self.session_id,
            self.sequence,
            max(1, self.sequence - 5),
            raw,
        )
        data = encode_envelope(state.now_ms + 1, 1, [item])
        gc.disable()  # a node runs the garbage collector when it has time
        try:
            began = time.thread_time()
            batch = to_batch(data)
            decoded = time.thread_time()
            replies = self._apply(batch)
            ended = time.thread_time()
        finally:
            gc.enable()
        return Measured(replies[0], (decoded - began) * 1_000, (ended - decoded) * 1_000)

    def idle(self) -> float:
        """Apply an empty entry. Return the time in milliseconds."""
        now_ms = self.machine.state.now_ms
        began = time.thread_time()
        self._apply(Batch(now_ms + 1, 1, []))
        return (time.thread_time() - began) * 1_000

    def claimed(self, count: int, queue: str = "held") -> list[tuple[str, int]]:
        """Return the ids and fencing tokens of `count` new tasks that the session holds."""
        tasks = [task_pb2.TaskSpec(queue=queue, payload=b"p" * 100) for _ in range(count)]
        self.run(TaskKind.SUBMIT_TASKS, task_pb2.SubmitRequest(tasks=tasks))
        claim = task_pb2.ClaimRequest(queues=[queue], max_tasks=count, lease_ttl_ms=HOUR_MS)
        reply = self.run(TaskKind.CLAIM_TASKS, claim).reply
        return [(task_id, token) for task_id, token, _, _ in reply.tasks]

    def _apply(self, batch: Batch) -> list[Reply]:
        return self.machine.apply(batch).replies


def key(number: int) -> bytes:
    """Return the key of that number. Keys sort like their numbers."""
    return b"key/%08d" % number
