"""JSON as events of a document."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Final

from coord.common.exact_json import float_if_exact
from coord.workflow.strict_json import reject_constant
from coord.workflow.syntax.document import MAX_DEPTH, Close, Event, Mark, Open, Scalar, fatal

_TOKEN: Final = re.compile(r'"(?>[^"\\]++|\\.)*+"|[][{}]|[^][{}\s:,"]+|\n')


def json_events(text: str) -> Iterator[Event]:
    """Yield what is in a text. Raises DefinitionError where it is not JSON."""
    _check(text)
    line, line_start = 1, 0
    for token in _TOKEN.finditer(text):
        found = token[0]
        if found == "\n":
            line, line_start = line + 1, token.end()
            continue
        mark = Mark(line, token.start() - line_start + 1)
        if found in "{[":
            yield Open(mark, {} if found == "{" else [])
        elif found in "}]":
            yield Close()
        elif found[0] == '"' and "\\" not in found:
            yield Scalar(mark, found[1:-1])
        else:
            yield Scalar(mark, json.loads(found, parse_float=float_if_exact))


def _check(text: str) -> None:
    try:
        json.loads(text, parse_constant=reject_constant)
    except json.JSONDecodeError as error:
        raise fatal(f"invalid JSON: {error.msg}", Mark(error.lineno, error.colno)) from None
    except RecursionError:
        raise fatal(f"this is nested more than {MAX_DEPTH} levels deep", Mark(1, 1)) from None
    except ValueError as error:
        raise fatal(f"invalid JSON: {error}", Mark(1, 1)) from None
