"""Which differences between two values give a call other data."""

import operator
import re
import string
from collections import OrderedDict
from typing import NamedTuple
from zoneinfo import ZoneInfo

import pytest

from agentnode.replay.strict.data import Reader


class Pay(NamedTuple):
    cents: int

    def send(self):
        return self.cents


def tagged(base, tag):
    value = _TAGGED[base]()
    value.tag = tag
    return value


def digest_of(value):
    return Reader("tests").read({"#1": value}).digest


_TAGGED = {base: type("Tagged", (base,), {}) for base in (list, dict, set, tuple, str, int)}
DIFFERENT = [
    *[({"in": [tagged(base, 1)]}, {"in": [tagged(base, 2)]}) for base in _TAGGED],
    (OrderedDict(a=1, b=2), OrderedDict(b=2, a=1)),
    (Pay(1).send, Pay(2).send),
    (string.Template("Hello $name"), string.Template("Bye $name")),
    (operator.itemgetter("net"), operator.itemgetter("gross")),
    (re.compile("a"), re.compile("a", re.IGNORECASE)),
    (slice(1), slice(2)),
    (ZoneInfo("Europe/Paris"), ZoneInfo("Asia/Tokyo")),
    ([b"a"], [b"b"]),
    ({1: "a", "b": 2}, {1: "a", "b": 3}),
]
EQUAL = [
    ({"a": 1, "b": [2]}, {"b": [2], "a": 1}),
    ({"a": 1, "b": [2]}, {"b": (2,), "a": 1}),
    ([None], [object()]),
]


@pytest.mark.parametrize(("one", "other"), DIFFERENT)
def test_a_difference_that_a_step_can_see_changes_the_digest(one, other):
    assert digest_of(one) != digest_of(other)


@pytest.mark.parametrize(("one", "other"), EQUAL)
def test_the_order_of_keys_and_clients_do_not(one, other):
    assert digest_of(one) == digest_of(other)


def test_a_cycle_can_be_read():
    one, other = [1], [2]
    one.append(one)
    other.append(other)
    assert digest_of(one) != digest_of(other)
