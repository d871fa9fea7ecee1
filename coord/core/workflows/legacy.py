"""Reads stored data: the commands for workflows in logs below feature level 14: their digests, the
removal of fields that a level does not know, and retries and stops below level 8."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from coord.core.base.digests import mix_bytes, mix_plain, plain_digest
from coord.core.base.levels import (
    CHILDREN_LEVEL,
    CLEANUP_DELAY_LEVEL,
    DEFINITION_FIELDS_LEVEL,
    EXCLUSIVE_KEYS_LEVEL,
    EXIT_HANDLERS_LEVEL,
    LISTS_LEVEL,
    OPERATOR_ITEMS_LEVEL,
    ORDERED_KEYS_LEVEL,
    TRACE_LEVEL,
    VERSIONS_LEVEL,
)
from coord.core.base.refusal import Rejected
from coord.core.domain import Trim
from coord.core.tasks.legacy import (
    ClearOptions,
    cleared,
    mix_items,
    nodes_without_keys,
    nodes_without_options,
    option_trims,
    without_floats,
    without_lists_and_floats,
)
from coord.core.workflows.definitions.model import NO_CLEANUP, Child, Node
from coord.core.workflows.errors import node_not_found, node_not_open, workflow_ended
from coord.core.workflows.state.records import GOES_ON, EventKind, FlowNode, Workflow
from coord.core.workflows.state.tables import FlowTables

DEFINITION_DIGEST: Final = plain_digest("digest")
CONTROL_DIGEST: Final = plain_digest("id", "control", "reason", "grace_ms")
UPGRADE_DIGEST: Final = plain_digest("id", "definition")


def start_digest(crc: int, m: Any) -> int:
    return mix_bytes(mix_plain(crc, (m.id, m.definition, m.attributes, m.retention_ms)), m.input)


def signal_digest(crc: int, m: Any) -> int:
    return mix_bytes(mix_plain(crc, (m.id, m.name, m.signal_id)), m.value)


def decide_digest(crc: int, m: Any) -> int:
    return mix_bytes(mix_plain(crc, (m.id, m.node, m.approve, m.by)), m.answer)


def control_node_digest(crc: int, m: Any) -> int:
    plain = (m.id, m.node, m.control, m.facts, m.reason)
    return mix_items(mix_bytes(mix_plain(crc, plain), m.result), m.items)


def without_cleanup(node: Node) -> Node:
    """Return a node without what needs `EXIT_HANDLERS_LEVEL`."""
    if node.map is not None and node.map.finish_all:
        return node._replace(map=node.map._replace(finish_all=False))
    if node.loop is not None and isinstance(node.does, Child):
        return node._replace(loop=None)
    return node


def _without_items(command: Any) -> None:
    command.items = ()


def _without_options(clear: ClearOptions, command: Any) -> None:
    nodes, cleanup = command.definition.nodes, command.definition.cleanup
    cleanup = cleanup._replace(
        on_failure=cleared(clear, cleanup.on_failure), on_exit=cleared(clear, cleanup.on_exit)
    )
    nodes = nodes_without_options(clear, nodes)
    command.definition = command.definition._replace(nodes=nodes, cleanup=cleanup)


def _without_cleanup(command: Any) -> None:
    nodes = tuple([without_cleanup(node) for node in command.definition.nodes])
    command.definition = command.definition._replace(nodes=nodes, cleanup=NO_CLEANUP)


def _without_keys(command: Any) -> None:
    nodes = nodes_without_keys(command.definition.nodes)
    command.definition = command.definition._replace(nodes=nodes, keys=None)


def _with_earlier_digest(level: int, command: Any) -> None:
    """A leader with an older build accepts newer fields and ignores them, also for the digest."""
    if command.before_level is not None:
        command.source, command.digest = command.before_level(level)


def _without_floats(command: Any) -> None:
    command.facts = without_floats(command.facts)


def _without_lists_and_floats(command: Any) -> None:
    nodes = without_lists_and_floats(command.definition.nodes)
    command.definition = command.definition._replace(nodes=nodes)


def _without_parent(command: Any) -> None:
    command.parent = None


def _without_version(command: Any) -> None:
    command.version = None


def _without_trace(command: Any) -> None:
    command.trace = ""


PUT_TRIMS: Final = (
    *option_trims(_without_options),
    Trim(LISTS_LEVEL, _without_lists_and_floats),
    # Highest level first, because each of these replaces the result of the previous one.
    Trim(EXCLUSIVE_KEYS_LEVEL, partial(_with_earlier_digest, EXCLUSIVE_KEYS_LEVEL), optional=True),
    Trim(CLEANUP_DELAY_LEVEL, partial(_with_earlier_digest, CLEANUP_DELAY_LEVEL), optional=True),
    Trim(
        DEFINITION_FIELDS_LEVEL,
        partial(_with_earlier_digest, DEFINITION_FIELDS_LEVEL),
        optional=True,
    ),
    Trim(EXIT_HANDLERS_LEVEL, _without_cleanup),
    Trim(ORDERED_KEYS_LEVEL, _without_keys),
)
UPGRADE_TRIMS: Final = (Trim(VERSIONS_LEVEL, _without_version),)
START_TRIMS: Final = (
    Trim(CHILDREN_LEVEL, _without_parent),
    *UPGRADE_TRIMS,
    Trim(TRACE_LEVEL, _without_trace, optional=True),
)
CONTROL_NODE_TRIMS: Final = (
    Trim(OPERATOR_ITEMS_LEVEL, _without_items),
    Trim(LISTS_LEVEL, _without_floats),
)


def check_retry(tables: FlowTables, workflow: Workflow, name: str) -> Rejected | None:
    """Return why a node cannot be retried below level 8, or None. A retry neither resumes a
    workflow nor reaches into its children there."""
    place = tables.graph(workflow).places.get(name)
    if place is None:
        return node_not_found(workflow, name)
    if workflow.state not in GOES_ON:
        return workflow_ended(workflow)
    node = tables.nodes.get((workflow.serial, place)) or FlowNode()
    return None if node.asks else node_not_open(workflow, name, node.state.name, "asks")


def stopped_at(tables: FlowTables, workflow: Workflow) -> int:
    """Return the revision at which a workflow began to stop below level 8, from its history."""
    for revision in reversed(workflow.log):
        if tables.events[revision].kind == EventKind.STOPPING:
            return revision
    return workflow.mod_revision
