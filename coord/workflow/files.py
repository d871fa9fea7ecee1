"""Definitions in YAML or JSON.

    name: research
    nodes:
      plan:  {queue: llm, type: make_plan}
      pages: {queue: web, type: read_page, map: {over: plan, window: 50}}
      draft: {queue: llm, type: write, after: [pages]}

A file can name others, for workflows in this one: `workflow: {file: other.yaml}`.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from coord.workflow.bundle import Bundle, depth_with
from coord.workflow.compiling import read_definition
from coord.workflow.digest import DIGEST_LENGTH
from coord.workflow.document import Document, Mark, built, fatal
from coord.workflow.forms import MAX_DEPTH
from coord.workflow.json_text import json_events
from coord.workflow.pitfalls import pitfalls_of
from coord.workflow.problems import DefinitionError, Problem, shown
from coord.workflow.problems import Path as Place
from coord.workflow.yaml_text import yaml_events

MAX_FILE_BYTES: Final = 1_048_576
_JSON: Final = re.compile(r'\s*{\s*["}]')
_UNREAD: Final = "0" * DIGEST_LENGTH


def read_file(path: str | Path) -> Bundle:
    """Return the definition in a file, with those that it names. Raises DefinitionError with all
    mistakes and their places, and OSError if the file cannot be read."""
    return _read(Path(path), ())


def read_text(text: str | bytes, *, file: str = "") -> Bundle:
    """Return the definition in a text. `file` is its name in messages. Raises DefinitionError with
    all mistakes and their places."""
    data = text.encode("utf-8", "surrogatepass") if isinstance(text, str) else text
    document = _document(data, file)
    return _bundle(document, file, *_others(document, None, ()))


def _read(path: Path, above: tuple[Path, ...]) -> Bundle:
    with path.open("rb") as file:
        data = file.read(MAX_FILE_BYTES + 1)
    document = _document(data, str(path))
    children, problems = _others(document, path, (*above, path.resolve()))
    return _bundle(document, str(path), children, problems)


def _bundle(
    document: Document, file: str, children: Sequence[Bundle], problems: Sequence[Problem]
) -> Bundle:
    """Return the definition in a document, or raise what is wrong, in the order of the text."""
    definition, found = read_definition(document.data, depth_with(children))
    placed = [*document.problems, *problems, *found]
    if not placed:
        warnings = [
            replace(_with_mark(one, document), file=file) for one in pitfalls_of(definition)
        ]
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
        is_json = file.endswith(".json") or _JSON.match(text)
        return built(json_events(text) if is_json else yaml_events(text))
    except DefinitionError as error:
        raise DefinitionError([replace(one, file=file) for one in error.problems]) from None


def _decoded(data: bytes) -> str:
    if len(data) > MAX_FILE_BYTES:
        text = f"this has more than {MAX_FILE_BYTES} bytes: use maps, or several files"
        raise fatal(text, Mark(1, 1))
    try:
        return data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        column = error.start - data.rfind(b"\n", 0, error.start)
        text = "this is not UTF-8: save the file in that encoding"
        raise fatal(text, Mark(line, column)) from None


def _others(
    document: Document, path: Path | None, above: tuple[Path, ...]
) -> tuple[list[Bundle], list[Problem]]:
    """Read the files that nodes name, and put digests in the place of their names."""
    found: list[Bundle] = []
    problems: list[Problem] = []
    for place, child in _children(document.data):
        name = child.pop("file")
        child.setdefault("digest", _UNREAD)
        if not isinstance(name, str) or child["digest"] != _UNREAD:
            text = (
                f"a workflow in this one has either a digest or the name of a file, {shown(name)}"
            )
            problems.append(Problem(text, place))
            continue
        if path is None:
            text = "only a file can name other files: write the digest of the other workflow"
            problems.append(Problem(text, place))
            continue
        other = path.parent / name
        if other.resolve() in above:
            text = f"{name} is the file of a workflow that this one is in: start it from a task"
            problems.append(Problem(text, place))
        elif len(above) == MAX_DEPTH:
            text = f"workflows are at most {MAX_DEPTH} deep in each other: start this from a task"
            problems.append(Problem(text, place))
        else:
            try:
                found.append(_read(other, above))
                child["digest"] = found[-1].digest
            except OSError as error:
                problems.append(Problem(f"{other} cannot be read: {error.strerror}", place))
            except DefinitionError as error:
                problems += error.problems
    return found, problems


def _children(data: Any) -> Iterator[tuple[Place, dict[str, Any]]]:
    """Yield what nodes say of workflows in files."""
    nodes = data.get("nodes") if isinstance(data, dict) else None
    for name, node in nodes.items() if isinstance(nodes, dict) else ():
        child = node.get("workflow") if isinstance(node, dict) else None
        if isinstance(child, dict) and "file" in child:
            yield ("nodes", name, "workflow", "file"), child
