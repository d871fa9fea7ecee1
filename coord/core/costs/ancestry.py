"""The runs that a model call counts toward. They are recorded with the call, because the state may
purge them at any time afterwards."""

from __future__ import annotations

from typing import Final

from coord.common.records import NamedTuple
from coord.core.base.request import Labels, labels_of
from coord.core.state import State
from coord.core.tasks.labels import MAILBOX_LABEL, SCHEDULE_LABEL
from coord.core.tasks.records import Task, task_id_of
from coord.core.workflows.state.tables import flow_tables

TASK: Final = "task"
WORKFLOW: Final = "workflow"
_MAX_DEPTH: Final = 100
# Children do not inherit these, but their calls are part of what an agent or a schedule costs.
PASSED_DOWN: Final = (MAILBOX_LABEL, SCHEDULE_LABEL)


class Ancestor(NamedTuple):
    """A task with the `name` of its queue, or a workflow with that of its definition."""

    kind: str
    id: str
    name: str


def ancestry_of(state: State, task: Task) -> tuple[list[Ancestor], Labels]:
    """Return a task followed by its ancestors, and the labels of its model calls. A parent that has
    been purged is the last one, and has no name."""
    flows, links = flow_tables(state), state.task_tables.family.links
    ancestors, labels, serial = list[Ancestor](), dict(task.labels), task.serial
    while serial and len(ancestors) < _MAX_DEPTH:
        around = 0
        if (one := state.tasks.get(serial)) is not None:
            ancestors.append(Ancestor(TASK, one.task_id, one.queue[1]))
            around = 0 if one.flow is None else one.flow.workflow
            for key, value in one.labels:
                if key in PASSED_DOWN:
                    labels.setdefault(key, value)
        elif (workflow := flows.workflows.get(serial)) is not None:
            name = flows.stored(workflow).definition.name
            ancestors.append(Ancestor(WORKFLOW, workflow.name[1], name))
            around = workflow.parent[0]
        else:
            ancestors.append(Ancestor(TASK, task_id_of(serial), ""))
        link = links.get(serial)
        serial = around if around in flows.workflows else 0 if link is None else link.parent
    return ancestors, labels_of(labels)
