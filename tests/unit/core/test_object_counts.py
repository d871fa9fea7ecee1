"""The counts of objects that warn before a limit is reached."""

from dataclasses import replace

import pytest

from coord.core.base.limits import LIMITS
from coord.core.base.sorted_keys import SortedKeys
from coord.core.explain.counts import object_counts
from coord.core.tasks.commands.queues import SetQueue
from tests.support.core_machine import new_machine
from tests.support.type_catalogs import do


def counts_of(state):
    return {kind: (count, limit) for kind, count, limit in object_counts(state)}


def test_a_count_follows_its_table():
    machine = new_machine(replace(LIMITS, max_queues=5))
    do(machine, SetQueue("q"))
    counts = counts_of(machine.state)
    assert counts.pop("queues") == (1, 5)
    assert {count for count, _ in counts.values()} == {0}


@pytest.mark.parametrize(
    ("kind", "table", "key_of", "limit"),
    [
        ("agents_of_one_namespace", "mailbox_agents", lambda a, b: (f"{a}", b), 1_000),
        ("mailboxes_of_one_group", "mailbox_members", lambda a, b: ("", f"{a}", b), 1_000),
        ("subscriptions_of_one_topic", "subscriptions", lambda a, b: (a, b), 100),
        ("keys_of_one_board", "board_entries", lambda a, b: (a, b), 100),
        (
            "budget_overrides_of_one_limit",
            "budget_overrides",
            lambda a, b: (("", f"{a}"), "", b),
            100,
        ),
    ],
)
def test_an_owner_is_reported_from_four_fifths_of_its_limit(kind, table, key_of, limit):
    state = new_machine(replace(LIMITS, max_board_keys=100, max_budget_overrides=100)).state
    (rows,) = [one for one in state.tables() if one.name == table]
    enough = limit * 4 // 5
    for owner, count in enumerate((7, enough - 1, enough - 1, 3)):
        for number in range(count):
            rows.insert(key_of(owner, f"{number}"), None)
    assert kind not in counts_of(state)
    rows.insert(key_of(2, "last"), None)
    assert counts_of(state)[kind] == (enough, limit)


@pytest.mark.parametrize("stride", [1, 7, 1_024, 1_500, 9_000])
def test_a_sample_continues_across_chunks(stride):
    keys = SortedKeys()
    keys.update(range(5_000))
    keys.remove(100)
    assert keys.sample(stride) == list(keys)[::stride]
