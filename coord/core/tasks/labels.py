"""The labels with which the cluster identifies a run."""

from __future__ import annotations

from typing import Final

SCHEDULE_LABEL: Final = "coord/schedule"
DUE_LABEL: Final = "coord/due_unix_ms"
"""The labels of a scheduled task, or the attributes of a scheduled workflow and the labels of its
nodes."""

MAILBOX_LABEL: Final = "mailbox"
FORK_LABEL: Final = "forked_from"
EXIT_LABEL: Final = "coord/exit_state"  # of a cleanup: the state in which its run has ended

IDENTITY_LABELS: Final = frozenset({SCHEDULE_LABEL, DUE_LABEL, MAILBOX_LABEL, FORK_LABEL})
"""Children do not inherit these, because a child is not that agent, fork or scheduled run."""

TENANT_LABEL: Final = "tenant"
"""Set by applications. Tasks with different values share no cached result and no burst."""

EVENT_LABEL: Final = "coord/event"
"""The header of a queue's event, and the label of the runs that it starts: see
`coord.core.events.publishing`."""

RUN_LABEL_PREFIX: Final = "workflow:"
"""Followed by the name of a workflow definition. The value is the ID of one run, so a budget by
such a label applies to each run separately."""
