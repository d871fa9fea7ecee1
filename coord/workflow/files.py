"""Read workflow definitions from YAML or JSON.

    name: research
    nodes:
      plan:  {queue: llm, type: make_plan}
      pages: {queue: web, type: read_page, map: {over: plan, window: 50}}
      draft: {queue: llm, type: write, after: [pages]}

A file can include another as a child workflow: `workflow: {file: other.yaml}`.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from coord.common import textfiles
from coord.workflow.bundle import Bundle, depth_with
from coord.workflow.compiling import read_definition
from coord.workflow.decisions import decision_problems, reject_unless_spared
from coord.workflow.digest import DIGEST_LENGTH
from coord.workflow.forms import MAX_DEPTH
from coord.workflow.pitfalls import unknown_signals
from coord.workflow.problems import DefinitionError, Problem, shown
from coord.workflow.problems import Path as Place
from coord.workflow.syntax.counting import check_counts
from coord.workflow.syntax.document import Document, Mark, built, fatal
from coord.workflow.syntax.json_text import json_events
from coord.workflow.syntax.yaml_text import yaml_events

MAX_FILE_BYTES: Final = 1_048_576  # as UTF-8
MAX_FILES: Final = 1_000  # that one file includes, directly or not
MAX_TOTAL_BYTES: Final = 8 * MAX_FILE_BYTES  # of these files
MAX_TOTAL_VALUES: Final = 1_000_000
_MAX_ENCODED_BYTES: Final = 4 * MAX_FILE_BYTES  # in UTF-32
_KEEPS_BLANK_LINES: Final = re.compile(r"[|>]\d?\+")  # a YAML block whose last lines are content
_TOO_LARGE: Final = (
    f"this is larger than {MAX_FILE_BYTES} bytes: use maps, or split it into several files"
)
_JSON: Final = re.compile(r'\s*{\s*["}]')
_UNREAD: Final = "0" * DIGEST_LENGTH


def read_file(path: str | Path) -> Bundle:
    """Read a definition and the files that it includes. Raises DefinitionError listing every
    problem and its location, and OSError if the file cannot be read."""
    return _Files().read(Path(path), ())


def read_text(text: str | bytes, *, file: str = "") -> Bundle:
    """Parse a definition from a string. `file` is the name shown in error messages. Raises
    DefinitionError listing every problem and its location."""
    data = text.encode("utf-8", "surrogatepass") if isinstance(text, str) else text
    document = _document(data, file)
    return _bundle(document, file, *_Files().included(document, None, ()))


class _Files:
    """A file and those that it includes. Each is read once, however often it is named."""

    def __init__(self) -> None:
        self._known: dict[tuple[str, str], Bundle | None] = {}  # None: it has mistakes
        self._bytes = self._values = 0
        self._is_over_limit = False

    def read(self, path: Path, above: tuple[str, ...]) -> Bundle:
        try:
            data = textfiles.read_bytes(path, _MAX_ENCODED_BYTES)
        except textfiles.TooLargeError:
            raise DefinitionError([Problem(_TOO_LARGE, (), 1, 1, str(path))]) from None
        self._bytes += len(data)
        document = _document(data, str(path))
        self._values += document.values
        children, problems = self.included(document, path, (*above, os.path.realpath(path)))
        return _bundle(document, str(path), children, problems)

    def included(
        self, document: Document, path: Path | None, above: tuple[str, ...]
    ) -> tuple[list[Bundle], list[Problem]]:
        """Read the files that nodes name, and replace their names with digests."""
        found: dict[str, Bundle] = {}
        problems: list[Problem] = []
        for place, child in _children(document.data):
            name = child.pop("file")
            child.setdefault("digest", _UNREAD)
            if not isinstance(name, str) or "\0" in name or child["digest"] != _UNREAD:
                text = "a nested workflow needs either a digest or a file name"
                problems.append(Problem(f"{text}, {shown(name)}", place))
            elif path is None:
                text = "only a file can include other files: use the digest of the other workflow"
                problems.append(Problem(text, place))
            else:
                try:
                    if bundle := self._include(path.parent, name, above, place):
                        found[bundle.digest] = bundle
                        child["digest"] = bundle.digest
                except DefinitionError as error:
                    problems += error.problems
        return [*found.values()], problems

    def _include(
        self, folder: Path, name: str, above: tuple[str, ...], place: Place
    ) -> Bundle | None:
        """Return an included definition, or None if its mistakes have been reported already."""
        path = folder / name
        real = os.path.realpath(path)
        key = real, os.path.realpath(path.parent)  # its own includes are relative to the link
        known = self._known.get(key)
        if real in above:
            text = f"{name} would include itself: start it from a task instead"
        elif len(above) + (known.depth if known else 0) >= MAX_DEPTH:
            text = f"workflows can be nested at most {MAX_DEPTH} deep: start this one from a task"
        elif key in self._known or self._is_over_limit:
            return known
        elif text := self._limit_reached():
            self._is_over_limit = True
        elif os.path.exists(real) and not os.path.isfile(real):  # a pipe could block forever
            text = f"{path} cannot be read: it is not a regular file"
        else:
            self._known[key] = None
            try:
                self._known[key] = self.read(path, above)
            except OSError as error:
                text = f"{path} cannot be read: {error.strerror}"
            else:
                return self._known[key]
        raise DefinitionError([Problem(text, place)])

    def _limit_reached(self) -> str:
        for used, limit, unit in (
            (len(self._known), MAX_FILES, "files"),
            (self._bytes, MAX_TOTAL_BYTES, "bytes"),
            (self._values, MAX_TOTAL_VALUES, "values"),
        ):
            if used >= limit:
                return f"the included files exceed {limit} {unit}: name stored workflows by digest"
        return ""


def _bundle(
    document: Document, file: str, children: Sequence[Bundle], problems: Sequence[Problem]
) -> Bundle:
    """Return the definition in a document, or raise what is wrong, in the order of the text."""
    definition, found = read_definition(document.data, depth_with(children))
    placed = [*document.problems, *problems, *found]
    if not placed:
        ignored, warnings = (
            [replace(_with_mark(one, document), file=file) for one in some]
            for some in (
                decision_problems(definition, children=children),
                unknown_signals(definition),
            )
        )
        warnings += reject_unless_spared(ignored)
        return replace(Bundle.of(definition, children), warnings=tuple(warnings))
    marked = [one if one.line else _with_mark(one, document) for one in placed]
    named = [one if one.file else replace(one, file=file) for one in marked]
    own = [one for one in named if one.file == file]
    others = [one for one in named if one.file != file]
    raise DefinitionError([*sorted(own, key=lambda one: (one.line, one.column)), *others])


def _with_mark(problem: Problem, document: Document) -> Problem:
    line, column = document.mark(problem.path, of_key=problem.of_key)
    return replace(problem, line=line, column=column)


def _document(data: bytes, file: str) -> Document:
    try:
        text = _decoded(data)
        check_counts(text)
        is_json = file.endswith(".json") or _JSON.match(text)
        return built(json_events(text) if is_json else yaml_events(text))
    except DefinitionError as error:
        raise DefinitionError([replace(one, file=file) for one in error.problems]) from None


def _decoded(data: bytes) -> str:
    if len(data) > _MAX_ENCODED_BYTES:
        raise fatal(_TOO_LARGE, Mark(1, 1))
    try:
        text = textfiles.decode(data, "")
    except textfiles.TextFileError as error:
        raise fatal(error.cause, Mark(error.line or 1, error.column or 1)) from None
    if len(text.encode()) > MAX_FILE_BYTES:
        raise fatal(_TOO_LARGE, Mark(1, 1))
    return text if _KEEPS_BLANK_LINES.search(text) else textfiles.trimmed(text)


def _children(data: Any) -> Iterator[tuple[Place, dict[str, Any]]]:
    """Yield what nodes say of workflows in files."""
    nodes = data.get("nodes") if isinstance(data, dict) else None
    for name, node in nodes.items() if isinstance(nodes, dict) else ():
        child = node.get("workflow") if isinstance(node, dict) else None
        if isinstance(child, dict) and "file" in child:
            yield ("nodes", name, "workflow", "file"), child
