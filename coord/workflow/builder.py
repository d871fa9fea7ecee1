"""Build workflow definitions in code:

    flow = WorkflowBuilder("research")
    plan = flow.task("plan", queue="llm", type="make_plan")
    pages = flow.task("pages", queue="web", type="read_page").map(plan.items, window=50)
    draft = flow.task("draft", queue="llm", type="write").after(pages)
    ok = flow.approve("ok", roles=["editor"]).after(draft)
    flow.task("publish", queue="web", type="publish").after(ok).when(ok.facts["approved"])
    bundle = flow.build()

Options have the same names as in workflow files. `build` validates the definition and reports every
problem.
"""

from __future__ import annotations

import base64
import sys
import warnings
from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import replace
from typing import Any, Literal, Protocol, Self, TypeVar

from coord.common.durations import Duration
from coord.pb import workflow_pb2 as pb
from coord.workflow.bundle import Bundle, depth_with, needed_by
from coord.workflow.canonical import in_order
from coord.workflow.compiling import compiled
from coord.workflow.computed import Place, replace_options
from coord.workflow.decisions import decision_problems, reject_unless_spared
from coord.workflow.expressions import (
    Condition,
    Edge,
    Fact,
    Facts,
    Field,
    Input,
    Item,
    Items,
    Placeholder,
    path_of,
)
from coord.workflow.pitfalls import unknown_signals
from coord.workflow.problems import DefinitionWarning, Problem
from coord.workflow.strict_json import json_bytes

N = TypeVar("N", bound="NodeBuilder")

_WARNED: dict[Any, Any] = {}  # in which `warnings` notes what it has shown already


class HasOptions(Protocol):
    """An object that supplies task options, such as a task function."""

    def node_options(self) -> Mapping[str, Any]:
        """Return the task options."""


class NodeBuilder(Placeholder):
    """A node under construction. Its configuration methods return the node, so calls can be
    chained."""

    def __init__(self, name: str, does: Mapping[str, Any]) -> None:
        self.name = name
        self.what = f"the result of {name!r}"
        self._after: list[Edge] = []
        self._given: list[Edge] = []  # the successes of nodes whose results it works on
        self._is_referred = False
        self._needed: list[str] = []  # that have to come before it, whether or not `after` says so
        self._calls: dict[str, str] = {}  # the arguments of the methods that apply only once
        self._replaced: dict[str, str] = {}  # the remedy, by each such method that was overridden
        self._data: dict[str, Any] = replace_options(does, self._source)

    def __repr__(self) -> str:
        return f"<node {self.name!r}>"

    # ---- what others can refer to

    @property
    def succeeded(self) -> Edge:
        """The outcome in which the node succeeds. `after(node)` is short for
        `after(node.succeeded)`."""
        return Edge(self._referred(), "success")

    @property
    def failed(self) -> Edge:
        """The outcome in which the node fails: it is dead, timed out or was cancelled."""
        return Edge(self._referred(), "failure")

    @property
    def done(self) -> Edge:
        """The outcome in which the node either succeeds or fails."""
        return Edge(self._referred(), "done")

    @property
    def skipped(self) -> Edge:
        """The outcome in which the node is skipped, because its join or condition was not
        satisfied."""
        return Edge(self._referred(), "skipped")

    @property
    def facts(self) -> Facts:
        """The facts that the node will commit, for use in conditions: `node.facts["pages"] >=
        10`."""
        return Facts(self._referred())

    @property
    def items(self) -> Items:
        """The node's items, for `map`: those that it commits, or else the list that it returns. For
        a node with several results, such as a map, these are its results."""
        return Items(self._referred())

    def __getitem__(self, name: str) -> Field:
        """Refer to a field of the node's result, which must be a JSON object, as input for another
        node."""
        if not isinstance(name, str):
            self._no_value()
        return Field(self._referred(), name)

    # ---- where it stands

    def after(self, *others: NodeBuilder | Edge) -> Self:
        """Run the node after other nodes succeed, or after a specific outcome:
        `after(draft.failed)`."""
        for one in others:
            if not isinstance(one, NodeBuilder | Edge):
                raise TypeError(
                    f"a node can only come after another node or its end, not after {one!r}"
                )
            self._after.append(one.succeeded if isinstance(one, NodeBuilder) else one)
        return self

    def join(self, count: int | Literal["all", "any"]) -> Self:
        """Start the node once `count` of its `after` dependencies are satisfied, instead of all.
        Without `after`, the count applies to the nodes that supply its input; with `after`, it
        always waits for those."""
        self._once("join", count, "remove one of the calls")
        self._data["join"] = count
        return self

    def when(self, condition: Condition) -> Self:
        """Skip the node unless a condition on facts is true. With several calls, all conditions
        must be true."""
        _check_condition(condition)
        if "when" in self._data:
            condition = Condition(self._data["when"]) & condition
        self._data["when"] = condition.data
        self._needed += _nodes_in(condition.data)
        return self

    # ---- on what it works

    def args(self, value: Any) -> Self:
        """Set the node's input. Bytes are passed unchanged, and other values as JSON."""
        self._once("args", value, "pass all arguments in one call")
        if isinstance(value, bytes):
            self._data["args_base64"] = base64.b64encode(value).decode()
        else:
            self._data["args"] = value
        return self

    def input(self, *parts: Any, **named: Any) -> Self:
        """Assemble the node's input from parts: node results, their fields (`plan["url"]`), facts,
        the workflow's input, map items, plain values, or lists of these. The node depends on every
        node that it refers to."""
        if parts and named:
            raise TypeError("name all parts of an input, or none of them")
        found: Any = {name: self._part(one) for name, one in named.items()}
        found = found or [self._part(one) for one in parts]
        self._once("input", found, "pass all arguments in one call")
        if "args" in self._calls:
            self._replaced["args"] = "call either args() or input()"
        self._data.pop("args", None)
        self._data["input"] = found
        return self

    def input_is_default(self) -> None:
        """Let a later call to `args` or `input` replace the current input without a warning."""
        self._calls.pop("args", None)
        self._calls.pop("input", None)

    def map(
        self,
        items: Mappable,
        *,
        window: int = 100,
        tolerate: int = 0,
        batch: int = 1,
        finish_all: bool = False,
    ) -> Self:
        """Run the node once per item. `items` is anything that `each` accepts. Other item lists in
        the node's `input` are zipped with it.

        Up to `window` tasks run concurrently, and each receives `batch` items. `tolerate` is how
        many per 1,000 may fail. With `finish_all`, exceeding it does not cancel the remaining
        items, and the node fails after the last one finishes.
        """
        items = each(items)
        self._data["map"] = {
            "over": items.over,
            "window": window,
            "tolerate_permille": tolerate,
            "batch": batch,
            "finish_all": finish_all,
        }
        self._once("map", self._data["map"], "add another node for the second map")
        self._needed += [items.node] if items.node else []
        return self

    def loop(self, *, until: Condition, max_iterations: int) -> Self:
        """Repeat the node until a condition on its facts is true. From the second iteration on, the
        previous result replaces the first part of its input, and the other parts stay the same."""
        _check_condition(until)
        self._data["loop"] = {"until": until.data, "max_iterations": max_iterations}
        self._once("loop", self._data["loop"], "combine the conditions with & or |")
        self._needed += [name for name in _nodes_in(until.data) if name != self.name]
        return self

    def compensate(self, task: HasOptions | None = None, /, **options: Any) -> Self:
        """Register a task that undoes this node if the workflow later fails or is cancelled. The
        task receives the node's result. Pass an `@agent.task()` function, or task options."""
        given = {**(task.node_options() if task else {}), **options}
        self._data["compensate"] = replace_options(given, self._source)
        self._once(
            "compensate", self._data["compensate"], "use a single task that undoes everything"
        )
        return self

    @property
    def named_before(self) -> set[str]:
        """The nodes that this node is declared to run after."""
        return {edge.node for edge in (*self._given, *self._after)}

    def data(self, above: Mapping[str, frozenset[str]]) -> dict[str, Any]:
        """Return the node in workflow-file form. `above` maps each known node to all of its
        upstream nodes."""
        needs_all = self._data.get("join", "all") == "all"
        counted = self._after if self._after and not needs_all else [*self._given, *self._after]
        edges = [{"node": one.node, "on": one.on} for one in counted]
        if needs_all or not edges:
            edges += self._others_needed(above, [edge["node"] for edge in edges])
        found = _with_lists(self._data)
        return {**found, "after": edges} if edges or "map" in found else found

    def _others_needed(
        self, above: Mapping[str, frozenset[str]], named: Sequence[str]
    ) -> list[dict[str, str]]:
        """Return edges from the nodes that it needs, unless it comes after them anyway."""
        known, edges = set(named).union(*(above.get(name, frozenset()) for name in named)), []
        for name in dict.fromkeys(self._needed):
            if name not in known:
                edges.append({"node": name, "on": "success"})
                known |= {name} | above.get(name, frozenset())
        return edges

    def rename(self, name: str) -> None:
        """Rename the node. Raises ValueError if another node already refers to it."""
        if self._is_referred:
            raise ValueError(
                f"{self.name!r} is already referenced by other nodes: name it before using it"
            )
        self.name, self.what = name, f"the result of {name!r}"

    def _once(self, method: str, given: object, remedy: str) -> None:
        """Note for a warning if a call replaces what an earlier one has set."""
        if self._calls.setdefault(method, repr(given)) != repr(given):
            self._replaced[method] = remedy

    def _overridden(self) -> list[Problem]:
        """Return a warning for each call that a later one has replaced."""
        return [
            Problem(
                f"{method}() on {self.name!r} has no effect, because a later call replaces it:"
                f" {remedy}",
                ("nodes", self.name, method),
            )
            for method, remedy in self._replaced.items()
        ]

    def _referred(self) -> str:
        self._is_referred = True
        return self.name

    def _part(self, value: Any) -> Any:
        if isinstance(value, list | tuple) and any(isinstance(one, Placeholder) for one in value):
            return [self._part(one) for one in value]
        if isinstance(value, NodeBuilder | Field | Fact):
            return self._part_of_node(value)
        if isinstance(value, Input):
            return {"input": path_of(value)}
        if isinstance(value, Items):
            self._needed += [value.node] if value.node else []
            return {"item": value.over}  # until `_with_lists` knows its index
        if isinstance(value, Placeholder):
            raise TypeError(f"{value.what} cannot be part of an input: pass the node itself")
        json_bytes(value)
        return {"value": value}

    def _source(self, place: Place, value: Any) -> Any:
        """Return an option as it is in a file, also if its value comes from the data."""
        if not isinstance(value, Placeholder):
            return value
        if isinstance(value, Input):
            return {"input": path_of(value)}
        if isinstance(value, Item | Items):
            item = value if isinstance(value, Item) else Item("", value)
            if item.of is None or place[0] == "compensate":
                return {"item": item.path or True}
            self._needed += [item.of.node] if item.of.node else []
            return {"item": item.path or True, "list": item.of.over}  # as in `_part`
        if not isinstance(value, NodeBuilder | Field | Fact):
            raise TypeError(f"{value.what} cannot be the value of {'.'.join(place)}")
        node = value._referred() if isinstance(value, NodeBuilder) else value.node
        self._needed.append(node)
        if isinstance(value, Fact):
            return {"fact": value.data["fact"]}
        return {"node": node, "field": value.name} if isinstance(value, Field) else {"node": node}

    def _part_of_node(self, value: NodeBuilder | Field | Fact) -> dict[str, str]:
        node = value._referred() if isinstance(value, NodeBuilder) else value.node
        if node not in {edge.node for edge in self._given}:
            self._given.append(Edge(node, "success"))
        if isinstance(value, Fact):
            return {"fact": value.data["fact"]}
        return {"node": node, "field": value.name} if isinstance(value, Field) else {"node": node}


Mappable = Items | NodeBuilder | Field | Input | Iterable[Any]


def each(values: Mappable) -> Items:
    """Mark a list as the items of a map. It can be a literal, a workflow parameter, a node's
    result, or a field of one of these.

    The first argument of `map` does not need `each`. Use it on other arguments to zip them with the
    first: `add.map([1, 2], each([10, 20]))`.
    """
    if isinstance(values, Items):
        return values
    if isinstance(values, NodeBuilder):
        name = values._referred()
        return Items(name, None if "map" in values._data else {"node": name})
    if isinstance(values, Field):
        return values.items
    if isinstance(values, Input):
        return Items("", {"input": path_of(values)})
    if isinstance(values, Placeholder):
        raise TypeError(f"a map needs a list, and {values.what} is not one")
    if isinstance(values, str | bytes | Mapping | Set) or not isinstance(values, Iterable):
        raise TypeError(f"a map needs a list, not a {type(values).__name__}")
    found = [*values]
    if any(isinstance(one, Placeholder) for one in found):
        raise TypeError(
            "a map's literal list can only hold plain values: for a list of nodes or parameters, "
            "write [task.node(one) for one in ...]"
        )
    return Items("", {"value": found})


def _with_lists(data: dict[str, Any]) -> dict[str, Any]:
    """Return a node whose map has all lists that its input takes items from."""
    lists = [data["map"]["over"]] if "map" in data else []

    def index_of(over: object) -> int:
        if repr(over) not in map(repr, lists):  # unlike ==, this tells 1 from True
            lists.append(over)
        return [*map(repr, lists)].index(repr(over))

    def indexed(part: Any) -> Any:
        if isinstance(part, list):
            return [indexed(one) for one in part]
        return {"item": index_of(part["item"])} if "item" in part else part

    def option(_: Place, value: Any) -> Any:
        is_named = isinstance(value, dict) and not isinstance(value.get("list", 0), int)
        return {**value, "list": index_of(value["list"])} if is_named else value

    found, parts = dict(data), data.get("input")
    if isinstance(parts, dict):
        found["input"] = {name: indexed(part) for name, part in parts.items()}
    elif parts:
        found["input"] = indexed(parts)
    found = replace_options(found, option)
    if "map" in data and len(lists) > 1:
        found["map"] = {**data["map"], "over": lists}
    return found


def _check_condition(condition: object) -> None:
    if not isinstance(condition, Condition):
        raise TypeError(
            'a condition must be built from facts, such as node.facts["pages"] > 3, not '
            f"{condition!r}"
        )


class WorkflowBuilder:
    """Builds a workflow definition. `options` are the top-level fields of a workflow file, other
    than its nodes."""

    def __init__(self, name: str, **options: Any) -> None:
        self._data = {"name": name, **replace_options(options, _of_input)}
        self.nodes: dict[str, NodeBuilder] = {}
        self._children: list[Bundle] = []
        caller = sys._getframe(1)
        self.origin = (caller.f_code.co_filename, caller.f_lineno)  # the place that warnings name

    def task(self, name: str, **task: Any) -> NodeBuilder:
        """Add a task node. See `coord.client.TaskSpec` for the options."""
        return self.add(NodeBuilder(name, task))

    def approve(self, name: str, **options: Any) -> NodeBuilder:
        """Add a human approval, which has the facts `approved` and `decided_by`."""
        return self.add(NodeBuilder(name, {"approve": options}))

    def wait(self, name: str, *signals: str, **options: Any) -> NodeBuilder:
        """Add a node that waits for the first of `signals`, or for all of them with `all=True`."""
        return self.add(NodeBuilder(name, {"wait": {"signals": [*signals], **options}}))

    def sleep(self, name: str, sleep_ms: Duration) -> NodeBuilder:
        """Add a timer node."""
        return self.add(NodeBuilder(name, {"sleep_ms": sleep_ms}))

    def workflow(self, name: str, other: Bundle, **options: Any) -> NodeBuilder:
        """Add a child workflow. With `abandon=True`, it keeps running if this workflow is
        cancelled. `limits` apply to all of its tasks."""
        self.need(other)
        return self.add(NodeBuilder(name, {"workflow": {"digest": other.digest, **options}}))

    def on_failure(self, task: HasOptions | None = None, /, **options: Any) -> None:
        """Run a task if the workflow fails, is cancelled or times out. Pass an `@agent.task()`
        function, or task options."""
        self._data["on_failure"] = {**(task.node_options() if task else {}), **options}

    def on_exit(self, task: HasOptions | None = None, /, **options: Any) -> None:
        """Run a task when the workflow finishes, whatever the outcome. It runs after
        `on_failure`."""
        self._data["on_exit"] = {**(task.node_options() if task else {}), **options}

    def need(self, other: Bundle) -> None:
        """Register a child workflow's definition, so that it is stored before this one."""
        self._children.append(other)

    @property
    def needs(self) -> Sequence[Bundle]:
        """The child definitions that must be stored before this workflow's nodes can start."""
        return needed_by(self._children)

    def add(self, node: N) -> N:
        """Add a node. Raises ValueError if its name is taken."""
        if node.name in self.nodes:
            raise ValueError(f"two nodes are named {node.name!r}: rename one")
        self.nodes[node.name] = node
        return node

    def build(self, output: NodeBuilder | None = None) -> Bundle:
        """Validate and return the definition. `output` is the node that provides the workflow's
        result. Raises DefinitionError listing every problem."""
        data = {**self._data, "nodes": self._described()}
        if output is not None:
            data["output"] = output.name
        definition = compiled(data, depth_with(self._children))
        return replace(Bundle.of(definition, self._children), warnings=self._warned(definition))

    def specs(self) -> Sequence[pb.NodeSpec]:
        """Return only the nodes, for adding to a running workflow. Raises DefinitionError listing
        every problem."""
        definition = compiled({**self._data, "nodes": self._described()})
        self._warned(definition)
        return definition.nodes

    def warn(self, message: str) -> None:
        """Issue a DefinitionWarning about this workflow."""
        text = f"workflow {self._data['name']!r}: {message}"
        warnings.warn_explicit(text, DefinitionWarning, *self.origin, registry=_WARNED)

    def _check_certain(self, problems: list[Problem]) -> None:
        """Let a subclass reject the problems that are certainly mistakes."""

    def _warned(self, definition: pb.WorkflowDefinition) -> tuple[Problem, ...]:
        overridden = [one for node in self.nodes.values() for one in node._overridden()]
        found = [*overridden, *unknown_signals(definition)]
        self._check_certain(found)
        found += reject_unless_spared(
            decision_problems(definition, self._decision_of, self._children)
        )
        for problem in found:
            self.warn(problem.message)
        return tuple(found)

    def _decision_of(self, approval: str) -> str:
        """Return the expression that an error message shows for an approval's decision."""
        variable = approval if approval.isidentifier() else "approval"
        has_property = hasattr(type(self.nodes[approval]), "approved")
        return f"{variable}.approved" if has_property else f'{variable}.facts["approved"]'

    def rename(self, node: NodeBuilder, name: str) -> None:
        """Rename a node. Raises ValueError if the name is taken or other nodes already refer to the
        node."""
        if self.nodes.get(name, node) is not node:
            raise ValueError(f"two nodes are named {name!r}: rename one")
        before = node.name
        node.rename(name)
        self.nodes = {name if one == before else one: self.nodes[one] for one in self.nodes}

    def _described(self) -> dict[str, Any]:
        """Return the nodes as they stand in a file."""
        before = {name: node.named_before for name, node in self.nodes.items()}
        above: dict[str, frozenset[str]] = {}
        found: dict[str, Any] = {}
        for name in dict.fromkeys([*in_order(before), *self.nodes]):
            found[name] = self.nodes[name].data(above)
            edges = [edge["node"] for edge in found[name].get("after", ())]
            above[name] = frozenset(edges).union(*(above.get(one, ()) for one in edges))
        return found


def _of_input(place: Place, value: Any) -> Any:
    """Return a key of a whole workflow as it is in a file."""
    return {"input": path_of(value)} if isinstance(value, Input) else value


def _nodes_in(condition: Any) -> Sequence[str]:
    """Return the nodes whose facts a condition names."""
    if isinstance(condition, list):
        return [name for one in condition for name in _nodes_in(one)]
    if "fact" in condition:
        return [condition["fact"].rpartition(".")[0]]
    return [name for one in condition.values() for name in _nodes_in(one)]


__all__ = [
    "Condition",
    "Edge",
    "Fact",
    "Field",
    "Input",
    "Item",
    "Items",
    "NodeBuilder",
    "WorkflowBuilder",
    "each",
]
