"""YAML 1.2 as events of a document. Only plain data is read: no tag makes an object."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, Final

from ruamel.yaml import YAML
from ruamel.yaml.error import MarkedYAMLError, YAMLError
from ruamel.yaml.events import (
    AliasEvent,
    DocumentStartEvent,
    MappingEndEvent,
    MappingStartEvent,
    ScalarEvent,
    SequenceEndEvent,
    SequenceStartEvent,
)
from ruamel.yaml.nodes import ScalarNode
from ruamel.yaml.reader import ReaderError
from ruamel.yaml.scanner import Scanner

from coord.common.exact_json import Number, float_if_exact
from coord.workflow.problems import DefinitionError
from coord.workflow.syntax.document import MAX_DEPTH, Alias, Close, Event, Mark, Open, Scalar, fatal

_CORE: Final = "tag:yaml.org,2002:"
_MERGE: Final = f"{_CORE}merge"
_TEXTS: Final = frozenset({f"{_CORE}str", f"{_CORE}timestamp", f"{_CORE}value"})  # value: =
_NUMBERS: Final = frozenset({f"{_CORE}int", f"{_CORE}float"})
_MAX_NUMBER_CHARS: Final = 4_300  # Python's limit for integers
# Underscores belong to a decimal number only if they separate thousands: 2024_01 is a name.
_GROUPED: Final = re.compile(
    r"[-+]?(?:0[box].*|(?:[1-9]\d{0,2}(?:_\d{3})+|\d*)"
    r"(?:\.(?:(?:\d{3}_)+\d{1,3}|\d*))?(?:[eE][-+]?\d+)?)"
)
_LOSES_A_CHARACTER: Final = re.compile(r"\+|-?0[0-9]")  # a phone number or a postal code
_DECIMAL: Final = re.compile(r"(?:\+|(-))?([0-9]*+)\.?([0-9]*+)([eE][-+]?[0-9]+)?")
_PLAIN: Final = frozenset({f"{_CORE}{name}" for name in ("null", "bool", "int", "float")})
_DATA: Final = frozenset({f"{_CORE}map", f"{_CORE}seq", "!"})
_NO_END: Final = "the string that begins here has no closing quote"
# What the parser says, and what that means.
_WORDS: Final = {
    "character '\\t' that cannot start": "indent with spaces, not with tabs",
    "that cannot start any token": "quote a string that begins with this character",
    "expected <block end>": "this line is not indented like those above it",
    "mapping values are not allowed": (
        "unexpected colon: check the indentation, and quote strings that contain a colon"
    ),
    "found unexpected end of stream": _NO_END,
    "could not find expected ':'": "a colon is missing on the previous line",
}


class _Scanner(Scanner):
    """Stops at deep brackets. The scanner reads far ahead of the events, in quadratic time."""

    def fetch_flow_collection_start(self, *args: Any, **options: Any) -> None:
        if self.flow_level > MAX_DEPTH:
            start = self.possible_simple_keys.get(MAX_DEPTH) or self.reader
            mark = Mark(start.line + 1, start.column + 1)
            raise fatal(f"this is nested more than {MAX_DEPTH} levels deep", mark)
        super().fetch_flow_collection_start(*args, **options)


def yaml_events(text: str) -> Iterator[Event]:
    """Yield what is in a text. Raises DefinitionError where it is not YAML."""
    reader = YAML(typ="safe", pure=True)
    reader.Scanner = _Scanner
    documents = 0
    try:
        for event in reader.parse(text):
            if isinstance(event, DocumentStartEvent):
                documents += 1
                if documents > 1:
                    raise fatal(
                        "a file can hold only one definition: move this one to another file",
                        _mark(event),
                    )
            elif (one := _event_of(event, reader)) is not None:
                yield one
    except MarkedYAMLError as error:
        raise _no_break_space(error, text) or _in_words(error) from None
    except ReaderError as error:
        before = text[: error.position]
        mark = Mark(before.count("\n") + 1, len(before) - before.rfind("\n"))
        raise fatal(f"the character {chr(error.character)!r} is not allowed here", mark) from None
    except DefinitionError:
        raise
    except (YAMLError, ValueError, OverflowError, AssertionError) as error:  # as for "\UFFFFFFFF"
        raise fatal(f"invalid YAML: {error}", Mark(1, 1)) from None


def _no_break_space(error: MarkedYAMLError, text: str) -> Exception | None:
    """Blame a no-break space in the line of an error. Text copied from web pages has them."""
    number = error.problem_mark.line if error.problem_mark else -1
    line = "".join(text.split("\n")[number : number + 1])
    if "\xa0" not in line:
        return None
    mark = Mark(number + 1, line.index("\xa0") + 1)
    return fatal("invalid YAML: replace the no-break space (U+00A0) with a plain space", mark)


def _in_words(error: MarkedYAMLError) -> Exception:
    """Return what is wrong, and in frequent cases what to do."""
    said = error.problem or error.context or ""
    text = next((ours for theirs, ours in _WORDS.items() if theirs in said), said)
    place = error.problem_mark or error.context_mark
    if text is _NO_END:
        place = error.context_mark
    mark = Mark(place.line + 1, place.column + 1) if place else Mark(1, 1)
    return fatal(f"invalid YAML: {text}", mark)


def _event_of(event: Any, reader: YAML) -> Event | None:
    if isinstance(event, MappingStartEvent | SequenceStartEvent):
        if event.tag and str(event.tag) not in _DATA:
            raise _tagged(event)
        data: Any = {} if isinstance(event, MappingStartEvent) else []
        return Open(_mark(event), data, event.anchor or "")
    if isinstance(event, MappingEndEvent | SequenceEndEvent):
        return Close()
    if isinstance(event, AliasEvent):
        return Alias(_mark(event), event.anchor)
    return _scalar(event, reader) if isinstance(event, ScalarEvent) else None


def _scalar(event: Any, reader: YAML) -> Scalar:
    tag = str(event.tag or reader.resolver.resolve(ScalarNode, event.value, event.implicit))
    mark, anchor = _mark(event), event.anchor or ""
    if tag == _MERGE:
        return Scalar(mark, event.value, anchor, is_merge=True)
    if tag in _TEXTS or tag == "!":
        return Scalar(mark, event.value, anchor)
    if tag not in _PLAIN:
        raise _tagged(event)
    if tag in _NUMBERS and len(event.value) > _MAX_NUMBER_CHARS:
        raise fatal("this number has too many digits: put it in quotes", mark)
    if not event.tag and "_" in event.value and not _GROUPED.fullmatch(event.value):
        return Scalar(mark, event.value, anchor)
    if not event.tag and tag in _NUMBERS and _LOSES_A_CHARACTER.match(event.value):
        raise fatal(
            f"as a number, {event.value[:60]} would lose its leading {event.value.lstrip('-')[0]}: "
            "put it in quotes if it is text, or else remove that character",
            mark,
        )
    try:
        value = reader.constructor.construct_object(ScalarNode(tag, event.value))
    except ValueError, LookupError, OverflowError, YAMLError:
        raise fatal(
            f"{event.value[:60]!r} is not a valid {tag.removeprefix(_CORE)}", mark
        ) from None
    return Scalar(mark, _unrounded(event.value, value), anchor)


def _unrounded(text: str, value: object) -> object:
    """Return the value of a scalar, or its digits as JSON if it is a float that has lost some."""
    found = _DECIMAL.fullmatch(text.replace("_", "")) if isinstance(value, float) else None
    if found is None:
        return value
    sign, whole, fraction, exponent = found.groups("")
    exact = float_if_exact(f"{sign}{whole.lstrip('0') or 0}.{fraction or 0}{exponent}")
    return exact if isinstance(exact, Number) else value


def _tagged(event: Any) -> Exception:
    name = str(event.tag).replace(_CORE, "!!")
    return fatal(f"a definition must be plain data: remove the tag {name}", _mark(event))


def _mark(event: Any) -> Mark:
    return Mark(event.start_mark.line + 1, event.start_mark.column + 1)
