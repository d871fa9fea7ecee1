"""The count of released bytes, which tells a node when to collect garbage."""

from coord.common.pointers import CHUNK_BYTES
from coord.core.attachments.commands import WriteBlob
from coord.core.batch import Batch, Request
from coord.node.codec.envelope import encode_envelope
from coord.node.codec.snapshot import SnapshotEncoder
from coord.node.runtime.cluster_clock import ClusterClock
from coord.node.runtime.state_machine import ReplicatedStateMachine
from tests.support.core_machine import new_machine


def test_the_first_entry_after_a_snapshot_can_release_its_values():
    before = new_machine()
    abandoned = WriteBlob(0, 0, bytes(CHUNK_BYTES), last=False, name="blob")
    before.apply(Batch(1, 1, [Request(abandoned)]))
    restarted = ReplicatedStateMachine(ClusterClock(lambda: 0))
    restarted.restore(iter(SnapshotEncoder(before.freeze()).next_chunk, None))
    assert restarted.state.ctx.refs.size == CHUNK_BYTES

    restarted.apply(9, 1, encode_envelope(86_400_000, 86_400_000, []))  # the upload expires
    assert restarted.state.ctx.refs.size == 0
    assert restarted.values.released_bytes == CHUNK_BYTES
