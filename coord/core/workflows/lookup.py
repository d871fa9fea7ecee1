"""How requests find definitions, workflows and nodes."""

from __future__ import annotations

from coord.core.base.context import Context
from coord.core.base.refusal import Rejected
from coord.core.workflows.records import Stored, Workflow
from coord.core.workflows.refusals import definition_not_found, node_not_found, workflow_not_found
from coord.core.workflows.tables import FlowTables


def find_definition(tables: FlowTables, namespace: str, name: str) -> Stored | None:
    """Return a definition by its digest, or the newest one of a name; None if there is none."""
    stored = tables.definitions.get((namespace, name))
    if stored is not None and not stored.deleted:
        return stored
    digests = tables.versions.get((namespace, name))
    return tables.definitions[namespace, digests[-1]] if digests else None


def find_workflow(tables: FlowTables, namespace: str, name: str) -> Workflow | None:
    """Return a workflow by its id, for reading only; None if there is none."""
    return tables.workflows.get(tables.by_name.get((namespace, name)) or 0)


def definition_here(ctx: Context, tables: FlowTables, name: str) -> Stored | Rejected:
    """Return a definition in the namespace of the request."""
    return find_definition(tables, ctx.namespace, name) or definition_not_found(name)


def workflow_here(ctx: Context, tables: FlowTables, name: str) -> Workflow | Rejected:
    """Return a workflow in the namespace of the request, for reading only."""
    return find_workflow(tables, ctx.namespace, name) or workflow_not_found(name)


def place_here(tables: FlowTables, workflow: Workflow, node: str) -> int | Rejected:
    """Return the place of a node."""
    place = tables.graph(workflow).places.get(node)
    return node_not_found(workflow, node) if place is None else place


def node_within(tables: FlowTables, workflow: Workflow, path: str) -> tuple[Workflow, int] | None:
    """Return the workflow and the place of a node. A path such as "part/build" or "parts/3/build"
    leads into a child workflow."""
    while path not in (places := tables.graph(workflow).places):
        names = path.split("/")
        count = next((at for at in range(len(names), 0, -1) if "/".join(names[:at]) in places), 0)
        node = tables.nodes.get((workflow.serial, places.get("/".join(names[:count]), -1)))
        if node is None:
            return None
        serial, rest = node.workflow, names[count:]
        if (
            node.tasks
            and rest[0].isascii()
            and rest[0].isdigit()
            and int(rest[0]) < len(node.tasks)
        ):
            serial, rest = node.tasks[int(rest[0])], rest[1:]
        child = tables.workflows.get(serial)
        if child is None or not child.retention_ms:
            return None
        workflow, path = child, "/".join(rest)
    return workflow, places[path]
