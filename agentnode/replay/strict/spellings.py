"""Reads stored data: the digests that workers on Python 3.11 to 3.13 recorded for a few values.

`Optional[int]` and `int | None` had different classes there, and only the first was data. Both are
now one class, so a value no longer shows how it was written, and the journal has to decide."""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable, Container, Iterator
from ipaddress import IPv6Address, IPv6Interface, IPv6Network
from types import NoneType, UnionType
from typing import Any, Final, NoReturn

from agentnode.base.outcome import text_of
from agentnode.replay.journal.argument_hashes import in_hexadecimal
from agentnode.replay.strict.application import Application
from agentnode.replay.strict.data import Data, Reader

_MAX_MIXED: Final = 6  # with more such values in one call, all must have had their former spelling


def as_recorded(
    data: Data, values: dict[str, Any], application: Application, is_recorded: Callable[[str], bool]
) -> Data:
    """Return the data of some values with the digest that the journal has for them, if any. If it
    has several that fit, none is chosen, because each may belong to another call."""
    if is_recorded(data.digest):
        return data
    found = set(filter(is_recorded, _former_digests(values, application)))
    return data._replace(digest=found.pop()) if len(found) == 1 else data


def _former_digests(values: dict[str, Any], application: Application) -> Iterator[str]:
    reader = _FormerReader(application, None)
    yield reader.read(values).digest
    for size in range(1, len(reader.met) if len(reader.met) <= _MAX_MIXED else 0):
        for chosen in itertools.combinations(reader.met, size):
            yield _FormerReader(application, chosen).read(values).digest


class _FormerReader(Reader):
    """Uses the former spelling for the objects with the `chosen` IDs, or for all that have one."""

    def __init__(self, application: Application, chosen: Container[int] | None) -> None:
        super().__init__(application)
        self._chosen = chosen
        self.met: list[int] = []

    def _of_object(self, value: Any) -> Any:
        former = _former_spelling(value)
        if former is None or (self._chosen is not None and id(value) not in self._chosen):
            return super()._of_object(value)
        self.met.append(id(value))
        return former

    def _of_long_list(self, items: list[Any]) -> NoReturn:
        raise TypeError("a remembered list has the current spellings")


def _former_spelling(value: Any) -> list[str] | None:
    kind = type(value)
    if kind is UnionType:
        is_optional = len(value.__args__) == 2 and NoneType in value.__args__
        return ["Optional" if is_optional else "Union"]
    if value is re.PatternError:
        return ["error"]
    if kind is re.PatternError:
        return ["error", text_of(value)]
    if kind in (IPv6Address, IPv6Interface, IPv6Network):
        text = in_hexadecimal(str(value))
        if text != str(value):
            return [kind.__name__, text] if kind is IPv6Network else [text]
    return None
