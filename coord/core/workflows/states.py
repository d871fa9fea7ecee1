"""The states of workflows and of their nodes.

RUNNING <-> PAUSED -> CANCELLING -> COMPENSATING -> FAILED | CANCELLED | TIMED_OUT
RUNNING, PAUSED -> COMPLETED

BLOCKED -> OPEN -> DONE | FAILED | CANCELLED; BLOCKED -> SKIPPED | FAILED
DONE, FAILED, CANCELLED -> COMPENSATING -> COMPENSATED | COMPENSATION_FAILED
FAILED, TIMED_OUT -> RUNNING, if an operator resumes it; so do the children that it had cancelled
FAILED, CANCELLED -> OPEN | BLOCKED, when its workflow is resumed"""

from __future__ import annotations

from enum import IntEnum
from typing import Final


class WorkflowState(IntEnum):
    """Numbers are those of coord.v1.WorkflowState."""

    RUNNING = 1
    PAUSED = 2
    CANCELLING = 3
    COMPENSATING = 4
    COMPLETED = 5
    FAILED = 6
    CANCELLED = 7
    TIMED_OUT = 8


class NodeState(IntEnum):
    """Numbers are those of coord.v1.NodeState."""

    BLOCKED = 1
    OPEN = 2
    SKIPPED = 3
    DONE = 4
    FAILED = 5
    CANCELLED = 6
    COMPENSATING = 7
    COMPENSATED = 8
    COMPENSATION_FAILED = 9


GOES_ON: Final = frozenset({WorkflowState.RUNNING, WorkflowState.PAUSED})
"""The workflow may still complete."""

TERMINAL: Final = frozenset(
    {
        WorkflowState.COMPLETED,
        WorkflowState.FAILED,
        WorkflowState.CANCELLED,
        WorkflowState.TIMED_OUT,
    }
)
"""Nothing more happens to such a workflow by itself, but being forgotten."""

NOT_ENDED: Final = frozenset({NodeState.BLOCKED, NodeState.OPEN})
"""The node may still get another outcome."""
UNDONE: Final = frozenset(
    {NodeState.COMPENSATING, NodeState.COMPENSATED, NodeState.COMPENSATION_FAILED}
)
"""The compensation of the node has begun."""

RESUME_LEVEL: Final = 8
"""From this feature level on, workflows are resumed and forked, signals reach child workflows, and
histories record failed attempts."""
