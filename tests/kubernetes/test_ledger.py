"""The ledger of the Kubernetes test finds each kind of fault."""

import pytest

from tests.kubernetes.ledger import Entry, Ledger

CORRECT = [
    Entry(1.0, "key", "a/1"),
    Entry(4.0, "task", "a/2"),
    Entry(4.2, "key", "b/1"),
    Entry(4.3, "effect", "a/2"),
    Entry(4.5, "key", "a/3"),
    Entry(6.0, "finished", "a/2"),
]
KEYS = ["a/1", "b/1", "a/3"]


@pytest.mark.parametrize(
    ("entries", "keys", "faults"),
    [
        (CORRECT, KEYS, []),
        (CORRECT, KEYS[1:], ["lost key a/1"]),
        (CORRECT[:-1], KEYS, ["lost task a/2"]),
        ([*CORRECT, Entry(7.0, "effect", "a/2")], KEYS, ["repeated effect a/2"]),
        ([*CORRECT, Entry(7.0, "error", "a/4")], KEYS, ["failed call a/4"]),
    ],
)
def test_faults(entries, keys, faults):
    assert Ledger(entries).faults(keys) == faults


def test_a_pause_counts_for_one_writer_even_if_it_began_earlier():
    assert Ledger(CORRECT).longest_pause_s("a", since_s=3.9) == 3.0
    assert Ledger(CORRECT).longest_pause_s("a", since_s=4.0) == 0.5
