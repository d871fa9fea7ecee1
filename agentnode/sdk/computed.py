"""Keys, labels and delays of nodes and workflows whose values are known only during a run.

`key("ticket.customer")` names a part of an argument. If that argument is a placeholder, the key
becomes a placeholder too, and the cluster looks its value up when it creates the task."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

from agentnode.sdk.fields import TypedInput, annotation_of
from agentnode.sdk.keys import ArgumentKey, key_of
from coord.client.serializer.annotations import signature_of
from coord.workflow.builder import NodeBuilder
from coord.workflow.computed import KEYS, Place, replace_options
from coord.workflow.expressions import Field, Input, Item, Items, Placeholder, path_of

Annotations = Callable[[str], Any]
_PROXY: Final = "\0"  # begins the path of a proxy, which no field does


def split_computed(
    options: Mapping[str, Any], given: Mapping[str, Any], annotation: Annotations
) -> tuple[dict[str, Any], dict[Place, Placeholder]]:
    """Return the options of a task with stand-ins for the values that are not known yet, and those
    values by their places. `given` are the arguments of the task."""
    computed: dict[Place, Placeholder] = {}

    def resolve(place: Place, source: Any) -> Any:
        value = deferred(source, given, annotation)
        if value is None:
            return source
        computed[place] = value
        return 0 if place == ("delay_ms",) else "key"

    return replace_options(options, resolve), computed


def workflow_keys(options: Mapping[str, Any], inputs: Mapping[str, Input]) -> dict[str, Any]:
    """Return the options of a workflow with each key resolved to a field of its input."""
    found = dict(options)
    for name in sorted(options.keys() & KEYS):
        value = deferred(options[name], inputs, lambda _: Any)
        found[name] = key_of(options[name], inputs) if value is None else value
    return found


def deferred(source: Any, given: Mapping[str, Any], annotation: Annotations) -> Placeholder | None:
    """Return the placeholder that an option stands for; None if its value is known now."""
    if isinstance(source, Placeholder):
        return source
    if not isinstance(source, ArgumentKey) and not callable(source):
        return None
    # A key is traced on proxies, which check the names of fields and record their JSON path.
    proxies = {
        name: TypedInput(_PROXY + name, _annotation(one, annotation(name)), name)
        for name, one in given.items()
        if isinstance(one, Placeholder)
    }
    if isinstance(source, ArgumentKey):
        name, *steps = source.path.split(".")
        if name not in proxies:
            return None
        traced = proxies[name]
        for step in steps:
            traced = traced[step]
    else:
        names = signature_of(source).parameters
        if proxies.keys().isdisjoint(names):
            return None
        traced = source(**{name: proxies.get(name, given[name]) for name in names})
        if not isinstance(traced, Input):
            return None
    if not path_of(traced).startswith(_PROXY):  # the function has returned an input of the workflow
        return traced
    name, _, path = path_of(traced).removeprefix(_PROXY).partition(".")
    return _below(given[name], path)


def _annotation(value: Placeholder, of_parameter: Any) -> Any:
    own = annotation_of(value) if isinstance(value, Input) else Any
    return of_parameter if own is Any else own


def _below(value: Placeholder, path: str) -> Placeholder:
    """Return the placeholder for a dotted path within another one."""
    if isinstance(value, Items | Item):
        return Item(path, value if isinstance(value, Items) else value.of)
    if not path:
        return value
    if isinstance(value, Input):
        return Input(path if path_of(value) == "*" else f"{path_of(value)}.{path}")
    if isinstance(value, NodeBuilder):
        return value[path]
    if isinstance(value, Field):
        return Field(value.node, f"{value.name}.{path}")
    raise TypeError(f"{value.what} has no field {path!r}")
