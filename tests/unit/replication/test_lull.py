"""A snapshot is due when a burst of writes has ended."""

from coord.replication.raft.snapshots.lull import Lull

MIB = 1 << 20


def test_a_lull_needs_a_burst_and_then_a_quiet_period() -> None:
    lull = Lull()
    assert not any(lull.has_begun(now, MIB) for now in range(100))
    assert not any(lull.has_begun(now, now * MIB) for now in range(100, 201))
    assert lull.has_begun(200, 200 * MIB, is_retry=True)
    assert not lull.has_begun(209, 200 * MIB + 900)
    assert lull.has_begun(210, 200 * MIB + 1_000)
    assert not any(lull.has_begun(now, 0) for now in range(211, 300))
