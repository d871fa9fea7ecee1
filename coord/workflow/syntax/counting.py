"""Rejects a large file with too many values or nodes before it is parsed.

The YAML parser takes seconds to reach the 100,000th value. This scan of YAML and JSON takes a
fraction of that. It may count too few values, but never too many: it stops at any syntax that it
does not know, and leaves the rest to the parser."""

from __future__ import annotations

import re
from collections.abc import Generator, Iterator
from typing import Final

from coord.workflow.forms import MAX_NODES
from coord.workflow.syntax.document import MAX_DEPTH, MAX_VALUES, Mark, fatal, too_many_values

_MIN_CHARS: Final = 32_768  # the parser is quick enough below this, and reports more
_QUOTED: Final = r""""(?>[^"\\]++|\\.)*+"|'(?>[^']++|'')*+'"""
_ENTRY: Final = re.compile(
    rf"""(?>[ ]*+(?:\#[^\n]*+)?\n|---[ ]*+\n)*+
    (?P<indent>[ ]*+) (?P<dashes>(?>-(?=\s)[ ]*+)*+)
    (?:(?P<key>(?:<<|\w)[^\n:\#]*+|{_QUOTED}):(?=\s)[ ]*+)? (?:&\S++[ ]*+)?
    (?:(?P<flow>[\[{{])|(?P<scalar>{_QUOTED}|[^\s\#"'!?\t])|(?=[\n\#]))""",
    re.VERBOSE | re.DOTALL,
)
_IN_FLOW: Final = re.compile(
    rf"""(?>[\s,]++|\#[^\n]*+|&[^\s,\[\]{{}}]++)*+
    (?:(?P<open>[\[{{])|(?P<close>[\]}}])
    |(?P<scalar>{_QUOTED}|[^"'!?:](?>[^\[\]{{}},:\#]++|:(?!\s)|(?<!\s)\#)*+)(?P<colon>\s*+:)?)""",
    re.VERBOSE | re.DOTALL,
)
_NEXT_LINE: Final = re.compile(r"[^\n]*+\n(?>[ \t]*+\n)*+(?=( *+))")
_NODES: Final = frozenset({"nodes", '"nodes"', "'nodes'"})

_Found = tuple[int, bool]
"""An offset in the text, and whether a node's name is there rather than a value."""


def check_counts(text: str) -> None:
    """Raise DefinitionError if a text certainly exceeds a limit."""
    if len(text) < _MIN_CHARS:
        return
    values = nodes = 0
    for offset, is_node in scan(text):
        if is_node:
            nodes += 1
        else:
            values += 1
        if values > MAX_VALUES or nodes > MAX_NODES:
            mark = Mark(text.count("\n", 0, offset) + 1, offset - text.rfind("\n", 0, offset))
            if not is_node:
                raise too_many_values(mark)
            problem = f"the nodes exceed the limit of {MAX_NODES}: use a map or a nested workflow"
            raise fatal(problem, mark)


def scan(text: str) -> Iterator[_Found]:
    """Yield values and names of nodes, in the order of the text."""
    at, section, node_column = 0, "", 0
    while entry := _ENTRY.match(text, at):
        key, dashes, column = entry["key"], entry["dashes"], len(entry["indent"])
        if not key and not dashes and (at or not entry["flow"]):
            return
        if key and not dashes:
            if not column:
                section, node_column = key, 0
            elif section in _NODES:
                node_column = node_column or column
                if column == node_column and key != "<<":
                    yield entry.start("key"), True
        for _ in range(dashes.count("-") + bool(key)):
            yield entry.end("indent"), False
        at = entry.end()
        if entry["flow"]:
            depth = 3 if column or dashes else 2 if key else 1
            at = yield from _scan_flow(text, at, depth, section)
        # The lines of a scalar are indented further than its key or dash.
        column += len(dashes) if key else dashes.rfind("-")
        while (line := _NEXT_LINE.match(text, at)) and entry["scalar"] and len(line[1]) > column:
            at = line.end()
        if line is None:
            return
        at = line.end()


def _scan_flow(text: str, at: int, depth: int, section: str) -> Generator[_Found, None, int]:
    """Scan to the end of a bracket, and return that offset. The whole document has `depth` 1."""
    first = depth
    while depth <= MAX_DEPTH and (token := _IN_FLOW.match(text, at)):
        at, kind = token.end(), token.lastgroup
        if kind == "close":
            depth -= 1
            if depth < first:
                return at
        elif kind != "colon":
            depth += kind == "open"
            yield token.start(kind or 0), False
        elif depth == 1:
            section = token["scalar"]
        elif depth == 2 and section in _NODES and token["scalar"] != "<<":
            yield token.start("scalar"), True
    return len(text)
