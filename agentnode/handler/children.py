"""The nodes that a task adds to its workflow while it runs."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from pydantic import BaseModel, RootModel

from agentnode.base.prerequisites import NOTHING, Prerequisites
from agentnode.errors import PermanentError
from agentnode.handler.draft import Draft, drawing
from agentnode.handler.results import Item, Result
from agentnode.handler.workflow_commit import commit_of
from coord.pb.workflow_pb2 import Commit, WorkflowPart

_REMEDY: Final = "return a list, or Result(value, items=[...])"
_NO_NODES: Final = Draft("children")  # shared by the attempts that add none


class Children:
    """The nodes that one attempt has added. They are committed with its result, or not at all.
    For `doubt`, see `Run.doubt`."""

    def __init__(self, place: WorkflowPart | None, doubt: Callable[[str, str], None]) -> None:
        self._place, self._doubt = place, doubt
        self._draft = _NO_NODES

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
                "only a workflow's task can add nodes to it, and not a compensation or exit "
                "handler: submit the other task, or start a workflow"
            )
        if self._draft is _NO_NODES:
            self._draft = Draft("children")
        with drawing(self._draft):
            return getattr(function, "node", function)(*args, **kwargs)

    def _with_items(self, given: Result[Any], *, is_bare: bool) -> Result[Any]:
        """Return the result of a task that names no items although a map wants them. The cluster
        then takes the elements of the value. A plain value that has none leaves the map empty, with
        a warning, and raises PermanentError in a map that is flattened."""
        assert self._place is not None
        value = given.value
        if self._draft.nodes or value is None:
            return given
        if isinstance(value, list | tuple) and any(isinstance(one, bytes | Item) for one in value):
            return replace(given, items=value)  # JSON would change these
        if isinstance(value, Iterable) and not isinstance(value, str | bytes | Mapping | BaseModel):
            return given
        if isinstance(value, RootModel) or self._place.iteration:
            return given
        node, kind = self._place.node, type(value).__name__
        is_flattened = self._place.HasField("index")
        if is_bare and is_flattened:
            raise PermanentError(
                f"a map needs the items of {node!r}, but its task returned a {kind}: {_REMEDY}"
            )
        if is_bare:
            self._doubt(
                f"items {node}",
                f"the map over this result is empty, because {node!r} returned a {kind}: {_REMEDY}",
            )
        return replace(given, items=()) if is_flattened else given

    def committed(self, result: object) -> tuple[object, Commit | None]:
        """Return the value of a result, and what goes to other tasks of the workflow."""
        given = result if isinstance(result, Result) else Result(result)
        if self._place is None and given is not result:
            return result, None
        if self._place is None:
            given = replace(given, items=None, facts={}, signals={}, releases=())
        elif not self._speaks_for_node:
            if (
                given.items is not None
                and self._place.HasField("index")
                and not self._place.items_wanted
            ):
                self._doubt(
                    f"items {self._place.node}",
                    f"the items that map {self._place.node!r} returns are dropped, because no map"
                    " flattens them. Add flatten(), or return no items. If a fork or an upgrade"
                    " adds flatten(), run this map again",
                )
            given = replace(
                given, items=given.items if self._place.items_wanted else None, facts={}
            )
        if self._place is not None and self._place.items_wanted and given.items is None:
            given = self._with_items(given, is_bare=given.value is result)
        more = given.facts or given.signals or given.releases or self._draft.nodes
        if given.items is None and not (more or given.publishes or given.sends or given.acks):
            return given.value, None
        return given.value, commit_of(given, self._draft.specs() if self._draft.nodes else ())
