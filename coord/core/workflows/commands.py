"""Commands about workflows, and their replies."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from enum import IntEnum
from typing import NamedTuple

from coord.core.scheduling.versions import AppVersion
from coord.core.tasks.family import Parent
from coord.core.tasks.flows import CommittedItem
from coord.core.workflows.definitions import Definition
from coord.core.workflows.records import Facts


@dataclass(slots=True)
class PutDefinition:
    """`source`: the canonical bytes of the definition, of which `digest` is the SHA-256.
    `at_level_7` returns both as a build computes them that does not know the fields of level 8."""

    definition: Definition = field(hash=False)  # `digest` stands for it
    source: bytes = field(hash=False)
    digest: str
    at_level_7: Callable[[], tuple[bytes, str]] | None = field(
        default=None, compare=False, repr=False, hash=False
    )


@dataclass(slots=True)
class DeleteDefinition:
    digest: str


@dataclass(slots=True)
class StartWorkflow:
    """`definition`: a digest, or a name, which means its newest version. Without an `id`, one is
    made."""

    id: str
    definition: str
    input: bytes
    attributes: Facts = ()
    retention_ms: int = 0
    parent: Parent | None = None  # from level 8 on
    version: AppVersion | None = None  # of the starter; from level 8 on


@dataclass(slots=True)
class SignalWorkflow:
    """A signal with a known `signal_id` is a repeat."""

    id: str
    name: str
    value: bytes
    signal_id: str


@dataclass(slots=True)
class Decide:
    """Answer an approval. `by`: who does, for people; with rules in force it is the user."""

    id: str
    node: str
    approve: bool
    answer: bytes = b""
    by: str = ""


class WorkflowControl(IntEnum):
    """Numbers are those of coord.v1.WorkflowControl."""

    PAUSE = 1
    RESUME = 2
    CANCEL = 3


@dataclass(slots=True)
class ControlWorkflow:
    """`grace_ms` 0: 10 s."""

    id: str
    control: int
    reason: str = ""
    grace_ms: int = 0


class NodeControl(IntEnum):
    """Numbers are those of coord.v1.NodeControl."""

    RETRY = 1
    SKIP = 2
    COMPLETE = 3


@dataclass(slots=True)
class ControlNode:
    """`result`, `facts` and `items` are for COMPLETE."""

    id: str
    node: str
    control: int
    result: bytes = b""
    facts: Facts = ()
    reason: str = ""
    items: tuple[CommittedItem, ...] = ()  # from level 7 on


@dataclass(slots=True)
class UpgradeWorkflow:
    id: str
    definition: str
    version: AppVersion | None = None  # for what it starts from now on; from level 8 on


@dataclass(slots=True)
class RedriveWorkflow:
    """Resume a failed workflow, or retry the dead tasks of a running one."""

    id: str
    reason: str = ""


@dataclass(slots=True)
class ForkWorkflow:
    """Start a workflow with the outcomes of `id` before `node`. Without a `new_id`, one is made.
    `input` replaces that of the node. `definition`: empty for that of the source."""

    id: str
    node: str
    new_id: str = ""
    input: bytes | None = None
    definition: str = ""
    version: AppVersion | None = None  # that has written the definition


class WorkflowRedriven(NamedTuple):
    """`redriven`: the tasks, waits and approvals that run again."""

    redriven: int
    revision: int


class DefinitionPut(NamedTuple):
    digest: str
    version: int
    revision: int


class WorkflowStarted(NamedTuple):
    """`existed`: the id belongs to the same workflow, which was started before."""

    id: str
    existed: bool
    revision: int


class WorkflowSignalled(NamedTuple):
    """`existed`: the signal had come before."""

    existed: bool
    revision: int


class WorkflowChanged(NamedTuple):
    """`state`: a `WorkflowState`."""

    state: int
    revision: int


class NodeChanged(NamedTuple):
    """`state`: a `NodeState`."""

    state: int
    revision: int


class WorkflowUpgraded(NamedTuple):
    digest: str
    revision: int
