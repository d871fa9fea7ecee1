"""The nodes that a task adds to its workflow while it runs."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from agentnode.draft import Draft, drawing
from agentnode.flow_commit import commit_of
from agentnode.prerequisites import NOTHING, Prerequisites
from agentnode.results import Result
from coord.pb.workflow_pb2 import Commit, WorkflowPart


class Children:
    """The nodes that one attempt has added. They are committed with its result, or not at all."""

    def __init__(self, place: WorkflowPart | None) -> None:
        self._place = place
        self._draft = Draft("children")

    @property
    def _may_spawn(self) -> bool:
        place = self._place
        return place is not None and not place.compensates and not place.is_handler

    @property
    def _speaks_for_node(self) -> bool:
        """Whether facts and items are taken, and not only nodes: one task of many has none."""
        return self._may_spawn and self._place is not None and not self._place.HasField("index")

    @property
    def prerequisites(self) -> Prerequisites:
        """What the cluster has to know before these nodes can begin."""
        return self._draft.prerequisites if self._draft.nodes else NOTHING

    def spawn(
        self, function: Callable[..., Any], args: Sequence[Any], kwargs: Mapping[str, Any]
    ) -> Any:
        """Add the node of a task function, or those that another function adds."""
        if not self._may_spawn:
            raise RuntimeError(
                "only a task of a workflow can add to it, and not one that compensates or is an"
                " exit handler: submit the other task, or start a workflow"
            )
        with drawing(self._draft):
            return getattr(function, "node", function)(*args, **kwargs)

    def committed(self, result: object) -> tuple[object, Commit | None]:
        """Return the value of a result, and what goes to other tasks of the workflow."""
        given = result if isinstance(result, Result) else Result(result)
        if self._place is None:
            given = Result(given.value)
        elif not self._speaks_for_node:
            given = replace(given, items=None, facts={})
        more = given.facts or given.signals or given.releases or self._draft.nodes
        if given.items is None and not more:
            return given.value, None
        return given.value, commit_of(given, self._draft.specs() if self._draft.nodes else ())
