"""Random values for requests, chosen from the rows of a state."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from random import Random
from typing import Any, NamedTuple

from coord.core.state import State
from coord.core.tasks.records import serial_of
from coord.node.codec.kinds import CommandKind

Fields = dict[str, Any]

QUEUES = ("q", "q", "q", "r")
TYPES = ("a", "b")
RELEASES = ("a" * 16, "b" * 16)
_LARGE = b'["%b", 2]' % (b"x" * 1_100), b'{"x": ["%b"], "y": "w"}' % (b"x" * 1_100)  # on disk


class Recipe(NamedTuple):
    """`weight` is the command's frequency in a trial that concentrates on one of its `themes`."""

    fields: Callable[[Draw], Fields]
    themes: list[str]
    weight: float
    then: list[Any]  # the kinds that often follow it


RECIPES: dict[Any, Recipe] = {}


def recipe(themes: str, weight: float = 1, then: str = "") -> Callable[[Any], Any]:
    """Register a function for the command kind of its name. Every trial has the theme "work"."""

    def register(fields: Any) -> Any:
        kind, *following = [CommandKind[one.upper()] for one in (fields.__name__, *then.split())]
        RECIPES[kind] = Recipe(fields, themes.split(), weight, following)
        return fields

    return register


class NoSubjectError(Exception):
    """The state has nothing that the request could refer to."""


class Draw:
    """A recipe may change `session_id`, which is the session that sends its request."""

    def __init__(self, random: Random, state: State, themes: set[str]) -> None:
        self.random, self.themes = random, themes
        self.use(state)
        self.session_id = 0
        self.is_sequel = False  # the request follows from the previous one
        self.pointers: list[bytes] = []  # to uploaded blobs
        self._former: list[tuple[str, int]] = []  # task IDs and tokens, which may be stale by now

    def use(self, state: State) -> None:
        self.state, self.tables = state, {table.name: table for table in state.tables()}

    def chance(self, probability: float, theme: str = "work") -> bool:
        """The event is ten times rarer in a trial without the theme."""
        return self.random.random() < probability * (1 if theme in self.themes else 0.1)

    def one(self, *values: Any) -> Any:
        if not values:
            raise NoSubjectError
        return self.random.choice(values)

    def some(self, probability: float, theme: str = "work", /, **fields: Any) -> Fields:
        """Return each field with this probability."""
        return {name: one for name, one in fields.items() if self.chance(probability, theme)}

    def either(self, **fields: Any) -> Fields:
        return dict([self.one(*fields.items())])

    def few(self, values: Iterable[Any]) -> list[Any]:
        listed = list(values)
        return self.random.sample(listed, min(len(listed), self.one(1, 1, 2, 3)))

    def ms(self) -> int:
        return self.one(1_000, 5_000, 60_000, 600_000)

    def word(self) -> str:
        return self.one("x", "x", "y")

    def queue(self) -> str:
        return self.one(*QUEUES)

    def value(self) -> bytes:
        if self.pointers and self.chance(0.3):
            return self.pointers.pop()
        return self.one(b"", b"1", b"[1, 2, 3]", b'{"x": [1, 2], "y": "v"}', *_LARGE)

    def key(self, table: str) -> Any:
        return self.one(*self.tables[table])

    def row(self, table: str, fits: Callable[[Any], Any] = lambda row: True) -> Any:
        """Return a row that fits, or occasionally any row."""
        rows = self.tables[table].values()
        return self.one(*(rows if self.chance(0.1) else filter(fits, rows)))

    def task_id(self, fits: Callable[[Any], Any] = lambda task: True) -> str:
        if self._former and self.chance(0.05):
            return self.one(*self._former)[0]
        if self._former and self.is_sequel:
            return self._former[-1][0]
        return self.row("tasks", fits).task_id

    def lease(self, serials: Iterable[int] = ()) -> Fields:
        """Return the ID and token of a running task, preferably one of `serials`."""
        if self._former and self.chance(0.05):
            task_id, token = self.one(*self._former[-20:])
        else:
            running, wanted = [one for one in self.state.tasks.values() if one.lease], set(serials)
            if self._former and self.is_sequel:  # an attempt makes several calls in a row
                wanted = {serial_of(self._former[-1][0])}
            task = self.one(*([one for one in running if one.serial in wanted] or running))
            task_id, token, self.session_id = task.task_id, task.token, task.lease.session_id
            self._former.append((task_id, token))
        return {"task_id": task_id, "fencing_token": token}

    def call(self, prefix: str, serials: Iterable[int] = ()) -> Fields:
        """Return a JournalCall. Some keys repeat, as they do in a replay."""
        return {**self.lease(serials), "key": f"{prefix}{self.random.randrange(8)}"}

    def recorded(self, prefix: str) -> Fields:
        """Return a JournalCall with the key of an existing entry."""
        entries = self.tables["journal"].items()
        serial, key = self.one(*[(at[0], e.key) for at, e in entries if e.key.startswith(prefix)])
        return {**self.lease([serial]), "key": key}

    def version(self) -> Fields | None:
        fields = {"name": self.one("1", "2"), "queues": ["q", "r"], "types": TYPES}
        return fields if self.chance(0.4, "versions") else None

    def mutate(self, message: Any) -> None:
        """Change one field at any depth. This also reaches fields that no recipe sets."""
        fields = [one for one in message.DESCRIPTOR.fields if one.name != "header"]
        if not fields:
            return
        filled = [one for one, _ in message.ListFields() if one.message_type]
        field = self.one(*(filled if filled and self.chance(0.6) else fields))
        value, inner = getattr(message, field.name), field.message_type
        if self.chance(0.1) or (inner and inner.GetOptions().map_entry):
            message.ClearField(field.name)
        elif field.is_repeated and value and self.chance(0.3):
            value.append(self.one(*value))
        elif inner:
            self.mutate(self.one(*(value or [value.add()])) if field.is_repeated else value)
        elif field.is_repeated:
            value.append(self._scalar(field))
        else:
            setattr(message, field.name, self._scalar(field))

    def _scalar(self, field: Any) -> Any:
        if field.enum_type:
            return self.one(*field.enum_type.values).number
        if field.type == field.TYPE_BOOL:
            return self.chance(0.7)
        if field.type == field.TYPE_BYTES:
            return self.value()
        if field.type == field.TYPE_STRING:
            return self.task_id() if "task_id" in field.name else self.one("x", "q", "n0", "é/")
        largest = {field.TYPE_UINT64: 2**64 - 1, field.TYPE_INT64: 2**63 - 1}
        return self.one(0, 1, 2, 1_000, largest.get(field.type, 2**31 - 1))
