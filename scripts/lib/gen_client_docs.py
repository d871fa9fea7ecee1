"""Generate docs/reference/client.md from the signatures and docstrings of the client."""

from __future__ import annotations

import inspect
import re
import textwrap
from collections.abc import Callable, Iterator
from dataclasses import is_dataclass
from enum import Enum
from typing import Any

import coord.client
from coord.client.client import Client
from coord.client.tasks.tasks import Tasks
from coord.client.tasks.work import Work
from coord.client.transport import errors
from scripts.lib.docstrings import code, paragraphs
from scripts.lib.gen_sync_client import parts_of

INTRODUCTION = """\
# Client reference

Every method, type and exception of `coord.client`. Start with the
[client guide](../guides/client.md).

Many methods share two parameters, which are shown without their types: `timeout_ms`, a duration
that replaces the client's timeout, and `stale`, which allows a [stale read](#stale).

A method that returns a list, such as `tasks.list`, returns every match unless you pass a `limit`;
continue with `after` or `before`. The client fetches up to 1,000 rows per request, so a listing is
not a snapshot. The default timeout applies to each request, whereas a `timeout_ms` that you pass
covers all of them, unless the method says otherwise.
"""
LINE = 96
SHARED = ("timeout_ms: Duration | None", "stale: Stale | None")  # described in the introduction


def _services() -> dict[str, type]:
    """Return the classes by the way in which users reach them, in the order of the page. `work` and
    `watch` come after the classes that make them."""
    found: dict[str, type] = {"Client": Client}
    for name, kind in parts_of(Client("127.0.0.1:7400")).items():
        found[f"client.{name}"] = kind
        found |= {"work": Work} if kind is Tasks else {}
        found |= {"board": coord.client.Board} if name == "boards" else {}
        found |= {"watch": coord.client.Watch} if name == "kv" else {}
    return found


SERVICES = _services()


def page() -> str:
    services = [_service(name, kind) for name, kind in SERVICES.items()]
    return "\n".join([INTRODUCTION, *services, _values(), _errors()])


def methods_of(kind: type) -> Iterator[tuple[str, Callable[..., Any], bool]]:
    """Return (name, function, is it a property) of every public method, in the order of the
    source."""
    seen: dict[str, Any] = {}
    for base in reversed(kind.__mro__[:-1]):
        seen |= {n: one for n, one in vars(base).items() if not n.startswith("_")}
    for name, one in seen.items():
        if isinstance(one, property):
            assert one.fget is not None
            yield name, one.fget, True
        elif callable(one):
            yield name, one, False


def _service(name: str, kind: type) -> str:
    lines = [f"## `{name}`", "", paragraphs(inspect.getdoc(kind)), ""]
    if kind is Client:
        lines += [code(_signature("Client", kind.__init__)), ""]
    for method, function, is_property in methods_of(kind):
        path = f"{'client' if kind is Client else name}.{method}"
        lines += [f"### `{path}`", ""]
        if not is_property:
            lines += [code(_signature(path, function)), ""]
        lines += [paragraphs(inspect.getdoc(function)), ""]
    return "\n".join(lines)


def _signature(name: str, function: Callable[..., Any]) -> str:
    """Return the signature as people write it. A long one has a line for each parameter."""
    inner = inspect.unwrap(function)
    found = inspect.signature(inner)
    parameters: list[str] = []
    for parameter in list(found.parameters.values())[1:]:  # except for self
        if parameter.kind is inspect.Parameter.KEYWORD_ONLY and "*" not in parameters:
            parameters.append("*")
        parameters.append(_parameter(parameter))
    result = _result(found.return_annotation)
    awaited = "await " if inspect.iscoroutinefunction(inner) else ""
    entered = ""
    if inspect.isasyncgenfunction(inner):
        entered = "async for one in " if inner is function else "async with "
    start = f"{awaited}{entered}{name}("
    end = f"){result}"
    whole = start + ", ".join(parameters) + end
    if len(whole) <= LINE:
        return whole
    return start + "\n" + "".join(f"    {one},\n" for one in parameters) + end


def _parameter(parameter: inspect.Parameter) -> str:
    typed = f"{parameter.name}: {parameter.annotation}".replace("builtins.", "")
    if parameter.default is inspect.Parameter.empty:
        return typed
    if typed in SHARED:
        return f"{parameter.name}={parameter.default!r}"
    return f"{typed} = {parameter.default!r}"


def _result(annotation: Any) -> str:
    text = str(annotation) if isinstance(annotation, str) else ""
    text = re.sub(r"^AsyncIterator\[(.*)\]$", r"\1", text.replace("builtins.", ""))
    return "" if text in {"", "None"} else f" -> {text}"


def _values() -> str:
    lines = ["## Types", "", "Arguments and return values. Import them from `coord.client`.", ""]
    for name in sorted(coord.client.__all__):
        kind = getattr(coord.client, name)
        if not inspect.isclass(kind) or issubclass(kind, errors.CoordError):
            continue
        if kind in SERVICES.values() or kind.__name__ != name:  # the latter is an alias
            continue
        lines += [
            f"### `{name}`",
            "",
            paragraphs(inspect.getdoc(kind)),
            "",
            code(_fields(kind)),
            "",
        ]
    return "\n".join(lines)


def _fields(kind: type) -> str:
    """Return the fields as they stand in the source, with the comments after them."""
    if issubclass(kind, Enum):
        return "\n".join(f"{one.name} = {one.value!r}" for one in kind)
    assert is_dataclass(kind) or issubclass(kind, tuple | dict), kind
    source = textwrap.dedent(inspect.getsource(kind))
    found = re.findall(r"^    ([a-z]\w*: .+)$", source, re.MULTILINE)
    return "\n".join(line for line in found if not line.startswith("return"))


def _errors() -> str:
    reasons: dict[str, list[str]] = {}
    for reason, (kind, _) in errors.REASONS.items():
        reasons.setdefault(kind.__name__, []).append(f"`{reason}`")
    lines = [
        "## Errors",
        "",
        paragraphs(inspect.getdoc(errors.CoordError)),
        "",
        "| Exception | Took effect? | Description | Reasons |",
        "| --- | --- | --- | --- |",
    ]
    for name in sorted(coord.client.__all__):
        kind = getattr(coord.client, name)
        if not inspect.isclass(kind) or not issubclass(kind, errors.CoordError):
            continue
        if kind is errors.CoordError:
            continue
        certain = "no" if issubclass(kind, errors.DefiniteError) else "unknown"
        meaning = " ".join((inspect.getdoc(kind) or "").split())
        lines.append(f"| `{name}` | {certain} | {meaning} | {', '.join(reasons.get(name, []))} |")
    return "\n".join([*lines, ""])
