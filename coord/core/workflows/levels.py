"""Fields of the commands about workflows that came with a feature level."""

from __future__ import annotations

from typing import Final

from coord.core.domain import Trim
from coord.core.scheduling.versions import VERSIONS_LEVEL
from coord.core.tasks.family import CHILDREN_LEVEL
from coord.core.tasks.legacy import (
    KEYS_LEVEL,
    LISTS_LEVEL,
    PAYLOAD_FORM_LEVEL,
    drop_payload_forms,
    nodes_without_keys,
    without_floats,
    without_lists_and_floats,
)
from coord.core.workflows.cleanup import CLEANUP_LEVEL, without_cleanup
from coord.core.workflows.commands import ControlNode, PutDefinition, StartWorkflow, UpgradeWorkflow
from coord.core.workflows.definitions import NO_CLEANUP

_OPERATOR_LEVEL: Final = 7


def _without_items(command: ControlNode) -> None:
    command.items = ()


def _without_forms(command: PutDefinition) -> None:
    drop_payload_forms(command.definition.nodes)


def _without_cleanup(command: PutDefinition) -> None:
    nodes = tuple([without_cleanup(node) for node in command.definition.nodes])
    command.definition = command.definition._replace(nodes=nodes, cleanup=NO_CLEANUP)


def _without_keys(command: PutDefinition) -> None:
    nodes = nodes_without_keys(command.definition.nodes)
    command.definition = command.definition._replace(nodes=nodes, keys=None)


def _with_earlier_digest(command: PutDefinition) -> None:
    """A leader with an older build accepts newer fields and ignores them, also for the digest."""
    if command.at_level_7 is not None:
        command.source, command.digest = command.at_level_7()


def _without_floats(command: ControlNode) -> None:
    command.facts = without_floats(command.facts)


def _without_lists_and_floats(command: PutDefinition) -> None:
    nodes = without_lists_and_floats(command.definition.nodes)
    command.definition = command.definition._replace(nodes=nodes)


def _without_parent(command: StartWorkflow) -> None:
    command.parent = None


def _without_version(command: StartWorkflow | UpgradeWorkflow) -> None:
    command.version = None


TRIMS: Final[dict[type, tuple[Trim, ...]]] = {
    ControlNode: (Trim(_OPERATOR_LEVEL, _without_items), Trim(LISTS_LEVEL, _without_floats)),
    PutDefinition: (
        Trim(PAYLOAD_FORM_LEVEL, _without_forms, optional=True),
        Trim(LISTS_LEVEL, _without_lists_and_floats),
        Trim(CLEANUP_LEVEL, _with_earlier_digest, optional=True),
        Trim(CLEANUP_LEVEL, _without_cleanup),
        Trim(KEYS_LEVEL, _without_keys),
    ),
    StartWorkflow: (Trim(CHILDREN_LEVEL, _without_parent), Trim(VERSIONS_LEVEL, _without_version)),
    UpgradeWorkflow: (Trim(VERSIONS_LEVEL, _without_version),),
}
