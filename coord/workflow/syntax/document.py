"""Documents: plain data that has come from a text, with the place of each value.

A reader of some format turns its text into events, and `built` makes the data of them. It does not
call itself, and it counts values, so that neither depth nor aliases can exhaust the memory.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import field
from typing import Any, Final, NamedTuple

from coord.common.records import dataclass
from coord.workflow.problems import MAX_PROBLEMS, DefinitionError, Path, Problem, shown

MAX_DEPTH: Final = 64
MAX_VALUES: Final = 100_000  # of one document; a value that has an alias counts each time
MAX_CHARACTERS: Final = 4 * 1024 * 1024  # of all keys and values, counted in the same way


class Mark(NamedTuple):
    """A place in a text. Both numbers count from 1."""

    line: int
    column: int


@dataclass(slots=True)
class Spot:
    """The place of a value, and the places of what is in it."""

    mark: Mark
    keys: dict[str | int, Mark] = field(default_factory=dict)
    inside: dict[str | int, Spot] = field(default_factory=dict)
    size: int = 1  # values, with those inside
    characters: int = 0  # of keys and values, with those inside


class Open(NamedTuple):
    """The beginning of a mapping or a list."""

    mark: Mark
    data: dict[str, Any] | list[Any]
    anchor: str = ""


class Close(NamedTuple):
    """The end of the innermost mapping or list."""


class Scalar(NamedTuple):
    """A value that is no mapping or list."""

    mark: Mark
    value: object
    anchor: str = ""
    is_merge: bool = False  # the key "<<", whose value is merged into its mapping


class Alias(NamedTuple):
    """The name of a value that has come before."""

    mark: Mark
    anchor: str


Event = Open | Close | Scalar | Alias


class Document:
    """The data of a text. `problems` are those that did not keep it from being read."""

    def __init__(self, data: Any, spot: Spot, problems: list[Problem]) -> None:
        self.data = data
        self.problems = problems
        self.values = spot.size
        self._spot = spot

    def mark(self, path: Path, *, of_key: bool = False) -> Mark:
        """Return the place of a value or, if the text does not have it, of what it would be in."""
        spot = self._spot
        for number, part in enumerate(path):
            if of_key and number == len(path) - 1 and part in spot.keys:
                return spot.keys[part]
            if part not in spot.inside:
                break
            spot = spot.inside[part]
        return spot.mark


def _length(event: Scalar) -> int:
    """Return the length of a scalar as text. Refuse half of a surrogate pair, which JSON can escape
    but no UTF-8 has."""
    try:
        text = str(event.value)
        text.encode()
    except UnicodeEncodeError:
        raise fatal("this string is not valid Unicode: retype its characters", event.mark) from None
    except ValueError:
        raise fatal("this number has too many digits: put it in quotes", event.mark) from None
    return len(text)


def fatal(message: str, mark: Mark) -> DefinitionError:
    """Return the error of a text that cannot be read any further."""
    return DefinitionError([Problem(message, (), *mark)])


def too_many_values(mark: Mark) -> DefinitionError:
    """Return the error of a text that exceeds MAX_VALUES."""
    return fatal(f"this contains more than {MAX_VALUES} values", mark)


@dataclass(slots=True)
class _Frame:
    """A mapping or list that is still open."""

    data: Any
    spot: Spot
    anchor: str
    key: str | None = None
    merged: list[tuple[Any, Spot]] = field(default_factory=list)
    is_merging: bool = False


class _Builder:
    def __init__(self) -> None:
        self.problems: list[Problem] = []
        self.done: tuple[Any, Spot] | None = None
        self._values = self._characters = 0
        self._frames: list[_Frame] = []
        self._anchors: dict[str, tuple[Any, Spot]] = {}

    def take(self, event: Event) -> None:
        if isinstance(event, Close):
            frame = self._frames.pop()
            self._merge(frame)
            self._add(frame.data, frame.spot, frame.anchor)
            return
        if self._expects_key():
            self._take_key(event)
        elif isinstance(event, Open):
            if len(self._frames) == MAX_DEPTH:
                raise fatal(f"this is nested more than {MAX_DEPTH} levels deep", event.mark)
            self._count(1, 0, event.mark)
            self._frames.append(_Frame(event.data, Spot(event.mark), event.anchor))
        elif isinstance(event, Alias):
            self._take_alias(event)
        else:
            spot = Spot(event.mark, characters=_length(event))
            self._count(1, spot.characters, event.mark)
            self._add(event.value, spot, event.anchor)

    def _count(self, values: int, characters: int, mark: Mark) -> None:
        self._values += values
        self._characters += characters
        if self._values > MAX_VALUES:
            raise too_many_values(mark)
        if self._characters > MAX_CHARACTERS:
            text = f"with its aliases expanded, this has more than {MAX_CHARACTERS} characters"
            raise fatal(f"{text}: store large inputs elsewhere", mark)

    def _expects_key(self) -> bool:
        if not self._frames:
            return False
        frame = self._frames[-1]
        return isinstance(frame.data, dict) and frame.key is None and not frame.is_merging

    def _take_key(self, event: Event) -> None:
        frame = self._frames[-1]
        if isinstance(event, Scalar) and event.is_merge:
            frame.is_merging = True
            return
        if not isinstance(event, Scalar):
            assert not isinstance(event, Close)
            raise fatal("a key must be a string, not an alias, a mapping or a list", event.mark)
        length = _length(event)
        self._count(0, length, event.mark)
        frame.spot.characters += length
        key = event.value
        if not isinstance(key, str):
            text = f"a key must be a string: write {shown(str(key))}, not {shown(key)}"
            self.problems.append(Problem(text, (), *event.mark))
            key = str(key)
        if key in frame.spot.keys:
            line = frame.spot.keys[key].line
            text = f"{shown(key)} appears twice, here and on line {line}; remove one of them"
            self.problems.append(Problem(text, (), *event.mark))
        frame.spot.keys[key] = event.mark
        frame.key = key

    def _take_alias(self, event: Alias) -> None:
        if event.anchor not in self._anchors:
            raise fatal(
                f"*{event.anchor}: the anchor &{event.anchor} is not defined before this point",
                event.mark,
            )
        value, spot = self._anchors[event.anchor]
        self._count(spot.size, spot.characters, event.mark)
        self._add(value, spot, "")

    def _add(self, value: Any, spot: Spot, anchor: str) -> None:
        """Put a complete value where it belongs."""
        if anchor:
            self._anchors[anchor] = (value, spot)
        if not self._frames:
            self.done = (value, spot)
            return
        frame = self._frames[-1]
        frame.spot.size += spot.size
        frame.spot.characters += spot.characters
        if frame.is_merging:
            frame.merged.append((value, spot))
            frame.is_merging = False
        elif isinstance(frame.data, list):
            frame.spot.inside[len(frame.data)] = spot
            frame.data.append(value)
        else:
            assert frame.key is not None
            frame.data[frame.key] = value
            frame.spot.inside[frame.key] = spot
            frame.key = None

    def _merge(self, frame: _Frame) -> None:
        """Add what "<<" names to a mapping, as far as the mapping does not have it itself."""
        for given, spot in frame.merged:
            parts = given if isinstance(given, list) else [given]
            for number, part in enumerate(parts):
                place = spot.inside[number] if isinstance(given, list) else spot
                if not isinstance(part, dict):
                    text = f"<< takes a mapping or a list of them, not {shown(part)}"
                    self.problems.append(Problem(text, (), *place.mark))
                    continue
                for key in [one for one in part if one not in frame.data]:
                    frame.data[key] = part[key]
                    frame.spot.inside[key] = place.inside[key]
                    frame.spot.keys[key] = place.keys.get(key, place.mark)


def built(events: Iterable[Event]) -> Document:
    """Return the document that events make. Raises DefinitionError for one that is too large."""
    builder = _Builder()
    for event in events:
        builder.take(event)
        if len(builder.problems) > MAX_PROBLEMS:
            raise DefinitionError(builder.problems)
    if builder.done is None:
        raise fatal("the document is empty: a definition needs a name and nodes", Mark(1, 1))
    return Document(*builder.done, builder.problems)
