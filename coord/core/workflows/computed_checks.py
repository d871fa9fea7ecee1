"""What makes the computed options of a definition valid: see `coord.core.workflows.computed`."""

from __future__ import annotations

from collections.abc import Container
from typing import Final

from coord.core.base.bounds import check_bytes, invalid, too_large, validate_name
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.scheduling.needs import Needs, check_needs
from coord.core.tasks.spec import TaskSpec
from coord.core.workflows.computed import (
    AFFINITY,
    CONCURRENCY,
    DELAY,
    FAIRNESS,
    LABEL,
    SLEEP,
    UNDO,
    options_of,
    with_values,
)
from coord.core.workflows.definitions import Argument, ArgumentKind, Keys, Node, Wait

MAX_COMPUTED: Final = 16
_OF_TASKS: Final = frozenset({CONCURRENCY, FAIRNESS, AFFINITY, DELAY})
_OF_NODES: Final = frozenset({ArgumentKind.NODE, ArgumentKind.FACT})
_MAX_VALUE_BYTES: Final = 8 * LIMITS.max_name_bytes  # a key with JSON escapes


def with_examples(node: Node) -> Node:
    """Return a node with a valid value for each computed option, so that it can be checked like any
    other."""
    does, undo = node.does, node.compensate
    if isinstance(does, TaskSpec):
        does = _example(does, options_of(node.computed, undo=False))
    elif isinstance(does, Wait) and any(one.name == SLEEP for one in node.computed):
        does = does._replace(timeout_ms=1)
    undo = undo and _example(undo, options_of(node.computed, undo=True))
    return node._replace(does=does, compensate=undo)


def _example(spec: TaskSpec, options: tuple[Argument, ...]) -> TaskSpec:
    return with_values(spec, {one.name: "key" for one in options if one.name != DELAY})


def check_computed(at: str, node: Node, known: Container[str]) -> Rejected | None:
    """Return the first mistake in the computed options of a node. `known`: the nodes before it."""
    refused = _check_sources(at, node.computed)
    for one in () if refused else node.computed:
        undoes = one.name.startswith(UNDO)
        if not _has_option(node, one.name):
            return invalid(at, f"{at}: node {node.name!a} has no option {one.name!a} to compute")
        if one.kind in _OF_NODES and one.of not in known:
            return invalid(
                at, f"{at}: {one.of!a} must be a node that is defined before {node.name!a}"
            )
        if one.kind == ArgumentKind.ITEM and not undoes and (not node.map or node.map.batch > 1):
            return invalid(at, f"{at}: {one.name!a} requires a map with one item per task")
        lists = len(node.map.lists) if node.map and not undoes else 0
        if one.kind == ArgumentKind.ITEM and one.of and int(one.of) >= lists:
            return invalid(at, f"{at}: there is no list at index {one.of}")
    return refused


def _has_option(node: Node, name: str) -> bool:
    if name == SLEEP:
        return isinstance(node.does, Wait) and not node.does.signals
    spec = node.compensate if name.startswith(UNDO) else node.does
    name = name.removeprefix(UNDO)
    return isinstance(spec, TaskSpec) and (name in _OF_TASKS or name.startswith(LABEL))


def check_keys(keys: Keys) -> Rejected | None:
    """Return the first mistake in the keys of a whole workflow."""
    for one in keys.computed:
        is_known = one.kind in {ArgumentKind.INPUT, ArgumentKind.VALUE}
        if one.name not in {CONCURRENCY, FAIRNESS} or not is_known:
            why = (
                f"a workflow can only take {CONCURRENCY} and {FAIRNESS} from its input or from a "
                "literal value"
            )
            return invalid("keys", f"keys: {why}")
    key = "key" if any(one.name == CONCURRENCY for one in keys.computed) else ""
    needs = Needs(None, key, keys.limit or int(bool(key)), "", keys.strategy)
    return _check_sources("keys", keys.computed) or check_needs(needs)


def _check_sources(at: str, options: tuple[Argument, ...]) -> Rejected | None:
    if len(options) > MAX_COMPUTED:
        return too_large(at, len(options), MAX_COMPUTED, "items")
    if len({one.name for one in options}) < len(options):
        return invalid(at, f"{at}: an option is computed twice")
    for one in options:
        refused = (
            validate_name(f"{at}.name", one.name)
            or validate_name(at, one.of, empty_allowed=True)
            or validate_name(f"{at}.field", one.field, empty_allowed=one.kind != ArgumentKind.FACT)
            or check_bytes(f"{at}.value", one.value, _MAX_VALUE_BYTES)
        )
        if refused is not None:
            return refused
    return None
