"""Rejects a large file with too many values or nodes before it is parsed.

ruamel.yaml is written in Python, and takes seconds to reach the 100,000th value. libyaml gets there
in a tenth of a second. It reads YAML 1.1 rather than 1.2, so its events are only counted."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final

lazy import yaml

from coord.workflow.forms import MAX_NODES
from coord.workflow.syntax.document import MAX_DEPTH, MAX_VALUES, Mark, fatal, too_many_values

_MIN_CHARS: Final = 32_768  # the parser is quick enough below this, and reports more


def check_counts(text: str) -> None:
    """Raise DefinitionError if a text in YAML or JSON certainly exceeds a limit."""
    if len(text) < _MIN_CHARS:
        return
    values = nodes = 0
    section = None  # the latest key at the top level
    for event, depth, is_key in _entries(text):
        name = getattr(event, "value", None)
        if not is_key:
            values += 1
        elif depth == 1:
            section = name
        elif depth == 2 and section == "nodes" and name != "<<":
            nodes += 1
        if values > MAX_VALUES or nodes > MAX_NODES:
            mark = Mark(event.start_mark.line + 1, event.start_mark.column + 1)
            if not is_key:
                raise too_many_values(mark)
            problem = f"the nodes exceed the limit of {MAX_NODES}: use a map or a nested workflow"
            raise fatal(problem, mark)


def _entries(text: str) -> Iterator[tuple[Any, int, bool]]:
    """Yield the first event of each key and value, its depth, and whether it is a key. Stop at
    invalid or deep syntax, for which the parser has the error message."""
    expects_key: list[bool | None] = [None]  # for each open collection; None if it is no mapping
    with suppress(yaml.YAMLError, UnicodeError):
        for event in yaml.parse(text, yaml.CBaseLoader):
            depth, is_key = len(expects_key) - 1, expects_key[-1]
            if depth > MAX_DEPTH or isinstance(event, yaml.DocumentEndEvent):
                return
            if isinstance(event, yaml.CollectionEndEvent):
                expects_key.pop()
            elif isinstance(event, yaml.NodeEvent):
                yield event, depth, bool(is_key)
                if is_key is not None:
                    expects_key[-1] = not is_key
                if isinstance(event, yaml.CollectionStartEvent):
                    expects_key.append(True if isinstance(event, yaml.MappingStartEvent) else None)
