"""Generate docs/reference/sdk.md from the signatures and docstrings of the SDK."""

from __future__ import annotations

import ast
import inspect
import re
from collections.abc import Iterator
from typing import Any

import agentnode
import coord.testing
from agentnode import exports
from coord.integrations import chat, usage
from scripts.lib.declarations import definitions, docstring, fields, members, signatures
from scripts.lib.docstrings import code, paragraphs

INTRODUCTION = """\
# SDK reference

Every class and function of `agentnode`, the test cluster, and the helpers for models and chat.

Import a name from `agentnode` unless its section names another module. A `Duration` is a
[`timedelta` or a number of milliseconds](serialization.md#durations-and-fractions).
[Task options](task-options.md) describes the `**options` of tasks. Use `await` wherever a
signature shows it: some examples omit it, because they are written for plain functions."""

# Any other name of `agentnode` appears under "Exceptions" or "Other names".
SECTIONS = {
    "Agents and tasks": "Agent TaskFunction Handle gather as_completed Retry Concurrency key",
    "Inside a handler": "Context TaskContext current_context ChildHandle BlockingChildHandle"
    " TaskBoard BlockingTaskBoard Message Event service",
    "Workflows": "WorkflowFunction WorkflowHandle Node approve wait_for delay each Result Results"
    " Item WorkflowEnd WorkflowBudget",
    "Units": "seconds minutes hours days permille micro",
    "Custom workers": "Worker WorkerConfig Registry RegistryRunner ExecRunner",
}
MODULES = {"Testing": coord.testing, "Model calls": usage, "Chat": chat}
ALIASES = {"AsyncTaskContext": "Context", "Budget": "WorkflowBudget"}
# A blocking class has the full docstrings, which the page shows once, under its async counterpart.
BLOCKING = {
    "Context": "TaskContext",
    "TaskBoard": "BlockingTaskBoard",
    "ChildHandle": "BlockingChildHandle",
}
CREATED_BY_SDK = re.compile(r"\w*(Context|Handle|Board|Function)|Node|Results|Workers")
# Methods that only other modules of the SDK call.
INTERNAL = re.compile(
    r"\w+\._.*|\w+Runner\..*|\w+Function\.(as_.*|define_limits|node_options|checked_input)"
    r"|Node\.(input_is_default|named_before|rename|data)|WorkflowEnd\.model_post_init"
    r"|Context\.(committed|prerequisites)"
)


def page() -> str:
    return "\n\n".join(filter(None, _page())) + "\n"


def _page() -> Iterator[str]:
    yield INTRODUCTION
    public = {name: getattr(agentnode, name) for name in exports.__all__}
    of_client = [name for name, one in public.items() if one.__module__.startswith("coord.client")]
    sections = {title: names.split() for title, names in SECTIONS.items()}
    rest = sorted(set(public).difference(of_client, *sections.values()))
    sections["Exceptions"] = [name for name in rest if _is_exception(public[name])]
    sections["Other names"] = [name for name in rest if not _is_exception(public[name])]
    for title, names in sections.items():
        yield f"## {title}"
        for name in names:
            yield from entry(name, public[name])
    yield "## Names from the client"
    listed = ", ".join(f"`{name}`" for name in of_client)
    yield f"`agentnode` also exports these names of the [client](client.md): {listed}."
    for title, module in MODULES.items():
        yield f"## {title}\n\nImport these from `{module.__name__}`."
        for name in module.__all__:
            if inspect.isclass(target := getattr(module, name)) or inspect.isfunction(target):
                yield from entry(name, target)


def _is_exception(target: Any) -> bool:
    return inspect.isclass(target) and issubclass(target, BaseException)


def entry(name: str, target: Any) -> Iterator[str]:
    """Yield the Markdown blocks for a public name. Raises ValueError if a docstring is missing."""
    yield f"### `{name}`"
    if name in ALIASES:
        yield f"An alias of {_link(ALIASES[name])}."
    elif inspect.isclass(target):
        yield from _class(name, target)
    else:
        yield code(signatures(name, definitions(target)))
        yield _described(name, docstring(definitions(target)))


def _class(name: str, kind: type) -> Iterator[str]:
    own = members(kind)
    if "__init__" in own and not CREATED_BY_SDK.fullmatch(name):
        yield code(signatures(name, own["__init__"]))
    yield _described(name, ast.get_docstring(definitions(kind)[-1]))
    if _is_exception(kind):
        yield f"A subclass of `{kind.__bases__[0].__name__}`."
    if counterpart := next((one for one in BLOCKING if BLOCKING[one] == name), None):
        yield f"It has the methods of {_link(counterpart)}, which you call without `await`."
        shared = members(getattr(agentnode, counterpart))
        own = {member: one for member, one in own.items() if member not in shared}
    elif attributes := "\n".join(fields(kind)):
        yield code(attributes)
    blocking = members(getattr(agentnode, BLOCKING[name])) if name in BLOCKING else {}
    for member, functions in own.items():
        if not INTERNAL.fullmatch(path := f"{name}.{member}"):
            yield f"#### `{path}`"
            yield code(signatures(member, functions))
            yield _described(
                path, _merged(docstring(functions), docstring(blocking.get(member, [])))
            )


def _merged(awaited: str, blocking: str) -> str:
    """Return the fuller docstring of a pair of methods. If the async one refers to the other, its
    sentences between the summary and that reference apply only to coroutines."""
    remarks = re.fullmatch(r".+?\.\s+(.*?)See\s+`[\w.]+`\.\s*", awaited, re.DOTALL)
    if remarks and blocking:
        return f"{blocking}\n\n**In a coroutine:** {remarks[1]}" if remarks[1] else blocking
    return awaited if "block" in blocking.lower() else max(awaited, blocking, key=len)


def _described(name: str, doc: str | None) -> str:
    if not doc:
        raise ValueError(f"{name} is public, so it needs a docstring")
    return paragraphs(doc)


def _link(name: str) -> str:
    return f"[`{name}`](#{name.lower()})"
