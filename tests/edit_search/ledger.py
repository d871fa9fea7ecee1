"""The record of one trial: what the program asked for, what it got, and what the world saw.

Every answer of the world ends with a *serial*, such as `#7`: the position of its event in the
ledger. Serials travel inside values, so the judge can trace each value to its source."""

from __future__ import annotations

import re
from dataclasses import dataclass, field

ACTIONS = ("pay", "mail", "publish", "send", "child")
_SERIAL = re.compile(r"#(\d+)")


def serials(text: str) -> set[int]:
    return {int(number) for number in _SERIAL.findall(text)}


def without_serials(text: str) -> str:
    return _SERIAL.sub("", text)


@dataclass(eq=False)
class Call:
    """One durable call in one execution of a handler, as the program sees it."""

    site: int  # identifies the expression in the source, and survives edits
    method: str  # of the context: "step", "once", "approve" and so on
    task: str = ""
    execution: int = 0
    release: int = 0  # 0 before the stop, 1 after it, 2 after a rollback
    occurrence: int = 0  # how often this execution had reached the site before
    inputs: tuple[str, ...] = ()  # the values of the variables that the call uses
    key: str | None = None
    arguments: str = ""  # of a call with a key: their source text, without `repeatable`
    target: str = ""  # the name of a signal, an approval or a mailbox
    is_repeatable: bool = False
    parent: Call | None = None  # the enclosing step
    began_at: int = 0  # the length of the ledger at that time
    ended_at: int | None = None
    outcome: str = ""
    is_visible: bool = False  # someone outside the run has seen it

    def with_parents(self) -> list[Call]:
        return [self, *(self.parent.with_parents() if self.parent else ())]


@dataclass(eq=False)
class Event:
    """Something that happened outside the handler, or the end of one of its calls.

    `kind` is one of ACTIONS, or "model", "read", "approved", "rejected", "signal", "got" or "note".
    Two actions with the same kind and `subject` are the same action."""

    kind: str
    subject: str
    text: str = ""
    call: Call | None = None
    release: int = 0
    idempotency_key: str = ""
    serial: int = 0

    def __str__(self) -> str:
        return f"#{self.serial:<3} {self.kind:<8} {self.subject} {self.text}".rstrip()


@dataclass
class Ledger:
    events: list[Event] = field(default_factory=list)
    calls: list[Call] = field(default_factory=list)
    ending: str = ""  # "completed", "failed", "parked" or "stuck"
    result: str = ""  # or the error, or the reason for parking
    was_parked: bool = False

    def add(self, event: Event) -> Event:
        event.serial = len(self.events)
        self.events.append(event)
        return event

    def of_kind(self, *kinds: str) -> list[Event]:
        return [event for event in self.events if event.kind in kinds]

    def __str__(self) -> str:
        return "\n".join([*map(str, self.events), f"{self.ending}: {self.result}"])
