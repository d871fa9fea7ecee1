"""The registration of domains: what is missing is noticed when the program starts."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, NamedTuple

import pytest

import coord.core
from coord.core.base.access import Access
from coord.core.base.context import Context
from coord.core.base.limits import LIMITS, Limits
from coord.core.base.replies import ReplyKind
from coord.core.base.request import Done
from coord.core.base.table import Table
from coord.core.domain import CommandSpec, Domain, Holding
from coord.core.domains import DOMAINS
from coord.core.locks.state import LOCK_TIMER
from coord.core.registry import DomainError, Registry
from coord.core.sessions.holdings import TASK
from coord.node.codec.kinds import COMMAND_CLASS


@dataclass(slots=True)
class Count:
    """A command of a domain that the product does not have."""

    name: str


def handle(ctx: Context, tables: Any, command: Count) -> Done:
    return Done(ctx.next_revision())


def nothing(*_: Any) -> None:
    pass


def no_tables(limits: Limits, parts: Mapping[str, Any]) -> Table[str, int]:
    return Table("counters", lambda key, value: (key, value), lambda row: (row[0], row[1]), 1_000)


def counters(**changes: Any) -> Domain:
    members: dict[str, Any] = {
        "tables": no_tables,
        "commands": (CommandSpec(Count, handle, Access("count"), nothing),),
        "check": nothing,
        "size": len,
    }
    return Domain("counters", **{**members, **changes})


def test_every_timer_is_looked_after() -> None:
    """A timer that is armed and not due for anybody would stop the node when its time comes."""
    core = Path(coord.core.__path__[0])
    for domain in DOMAINS:
        source = "".join(path.read_text() for path in (core / domain.name).rglob("*.py"))
        timers = re.findall(r"^(?!RETENTION)\w+_TIMER: Final = (\d+)", source, re.MULTILINE)
        assert set(map(int, timers)) == domain.due.keys(), domain.name


class Counted(NamedTuple):
    """A reply of a domain that the product does not have."""

    value: int


@pytest.mark.parametrize(
    ("changes", "said"),
    [
        ({}, "command Count is in the domains counters and again"),
        ({"due": {LOCK_TIMER: nothing}}, "timer 2 is in the domains locks and counters"),
        (
            {"holdings": {TASK: Holding(nothing, by_key=True)}},
            "holding 3 is in the domains tasks and counters",
        ),
        ({"replies": {11: ReplyKind(Counted)}}, "reply 11 is in the domains locks and counters"),
        ({"replies": {2: ReplyKind(Counted)}}, "reply 2 is in the domains all and counters"),
    ],
)
def test_nothing_belongs_to_two_domains(changes: dict[str, Any], said: str) -> None:
    with pytest.raises(DomainError, match=said):
        Registry((*DOMAINS, counters(**changes), replace(counters(), name="again")))


def test_every_table_has_a_name_and_a_place_of_its_own() -> None:
    twice = replace(counters(), name="again", commands=())
    with pytest.raises(DomainError, match="a name and a place"):
        Registry((*DOMAINS, counters(), twice)).new_state(LIMITS)


def test_every_command_of_the_domains_has_a_number_in_the_log() -> None:
    commands = {spec.command for domain in DOMAINS for spec in domain.commands}
    assert commands == set(COMMAND_CLASS.values())


def test_domains_have_names_of_their_own() -> None:
    assert len({domain.name for domain in DOMAINS}) == len(DOMAINS)
