"""The builder of definitions, for programs:

    flow = WorkflowBuilder("research")
    plan = flow.task("plan", queue="llm", type="make_plan")
    pages = flow.task("pages", queue="web", type="read_page").map(plan.items, window=50)
    draft = flow.task("draft", queue="llm", type="write").after(pages)
    ok = flow.approve("ok", roles=["editor"]).after(draft)
    flow.task("publish", queue="web", type="publish").after(ok).when(ok.facts["approved"])
    bundle = flow.build()

Options have the names that they have in files. All that is wrong is told by `build`.
"""

from __future__ import annotations

import base64
import sys
import warnings
from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import replace
from typing import Any, Literal, Protocol, Self, TypeVar

from coord.pb import workflow_pb2 as pb
from coord.workflow.bundle import Bundle, depth_with, needed_by
from coord.workflow.canonical import in_order
from coord.workflow.compiling import compiled
from coord.workflow.computed import Place, replace_options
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
from coord.workflow.pitfalls import pitfalls_of
from coord.workflow.problems import DefinitionWarning, Problem
from coord.workflow.schemas import json_bytes

N = TypeVar("N", bound="NodeBuilder")

_WARNED: dict[Any, Any] = {}  # in which `warnings` notes what it has shown already


class HasOptions(Protocol):
    """A task function, or something like it."""

    def node_options(self) -> Mapping[str, Any]:
        """Return the options of its tasks."""


class NodeBuilder(Placeholder):
    """A node that is being described. Every method returns the node itself."""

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
        """Its success. `after(node)` means the same."""
        return Edge(self._referred(), "success")

    @property
    def failed(self) -> Edge:
        """Its failure: it is dead, has timed out or was cancelled."""
        return Edge(self._referred(), "failure")

    @property
    def done(self) -> Edge:
        """Its success or its failure."""
        return Edge(self._referred(), "done")

    @property
    def skipped(self) -> Edge:
        """Its being skipped, because its join or its condition did not hold."""
        return Edge(self._referred(), "skipped")

    @property
    def facts(self) -> Facts:
        """The facts that it will commit, for conditions: `node.facts["pages"] >= 10`."""
        return Facts(self._referred())

    @property
    def items(self) -> Items:
        """For `map`: the items that it commits, or else the list that it returns; or its results,
        if it has a list of them."""
        return Items(self._referred())

    def __getitem__(self, name: str) -> Field:
        """A field of its result, which is a JSON object, for the input of others."""
        if not isinstance(name, str):
            self._no_value()
        return Field(self._referred(), name)

    # ---- where it stands

    def after(self, *others: NodeBuilder | Edge) -> Self:
        """Let it begin after the success of others, or after another end of theirs:
        `after(draft.failed)`."""
        for one in others:
            if not isinstance(one, NodeBuilder | Edge):
                raise TypeError(f"a node comes after another node or its end, not after {one!r}")
            self._after.append(one.succeeded if isinstance(one, NodeBuilder) else one)
        return self

    def join(self, count: int | Literal["all", "any"]) -> Self:
        """Let it begin when so many of the ends in `after` have happened, not all. Without `after`,
        the results that it works on count. Otherwise it waits for these in any case."""
        self._once("join", count, "keep the one that you mean")
        self._data["join"] = count
        return self

    def when(self, condition: Condition) -> Self:
        """Skip it unless a condition on facts holds. After several calls, all have to hold."""
        _check_condition(condition)
        if "when" in self._data:
            condition = Condition(self._data["when"]) & condition
        self._data["when"] = condition.data
        self._needed += _nodes_in(condition.data)
        return self

    # ---- on what it works

    def args(self, value: Any) -> Self:
        """Give it this input: bytes as they are, anything else as JSON."""
        self._once("args", value, "pass all arguments in one call")
        if isinstance(value, bytes):
            self._data["args_base64"] = base64.b64encode(value).decode()
        else:
            self._data["args"] = value
        return self

    def input(self, *parts: Any, **named: Any) -> Self:
        """Give it an input in parts: results of nodes, fields of them (`plan["url"]`), facts, the
        input of the workflow, items of a map, plain values, and lists of these. It comes after the
        nodes among them."""
        if parts and named:
            raise TypeError("name all parts of an input, or none")
        found: Any = {name: self._part(one) for name, one in named.items()}
        found = found or [self._part(one) for one in parts]
        self._once("input", found, "pass all arguments in one call")
        if "args" in self._calls:
            self._replaced["args"] = "call either args() or input()"
        self._data.pop("args", None)
        self._data["input"] = found
        return self

    def input_is_default(self) -> None:
        """Let a later call of `args` or `input` replace its current input without a warning."""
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
        """Do it once for each item of another node: up to `window` at a time, of which `tolerate`
        in 1,000 may fail. `batch` is the number of items of one task. With `finish_all`, too many
        failures do not cancel the other items: the node fails after the last one.

        `items` can be anything that `each` takes. Further items among the parts of its `input` are
        lists that are mapped side by side with this one."""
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
        """Repeat it until a condition on its facts holds. From the second time on, its result takes
        the place of the first part of its input, and the others stay."""
        _check_condition(until)
        self._data["loop"] = {"until": until.data, "max_iterations": max_iterations}
        self._once("loop", self._data["loop"], "combine the conditions with & or |")
        self._needed += [name for name in _nodes_in(until.data) if name != self.name]
        return self

    def compensate(self, task: HasOptions | None = None, /, **options: Any) -> Self:
        """Undo it with a task, if the workflow fails or is cancelled later. The task gets its
        result. It is a function with `@agent.task()`, or has these options."""
        given = {**(task.node_options() if task else {}), **options}
        self._data["compensate"] = replace_options(given, self._source)
        self._once("compensate", self._data["compensate"], "let one task undo all of it")
        return self

    @property
    def named_before(self) -> set[str]:
        """The nodes that it has been told to come after."""
        return {edge.node for edge in (*self._given, *self._after)}

    def data(self, above: Mapping[str, frozenset[str]]) -> dict[str, Any]:
        """Return it as it stands in a file. `above` are all nodes before each of those that are
        known."""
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
        """Change its name. Raises ValueError if another node has named it already."""
        if self._is_referred:
            raise ValueError(f"{self.name!r} is named by others already: give it its name first")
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
            raise TypeError(f"{value.what} cannot be a part of an input: pass the node itself")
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
    """Return a list as the items of a map: a literal, a parameter of the workflow, the result of a
    node, or a field of one of these. The first argument of `map` needs no `each`. Other arguments
    do, to be mapped side by side with it: `add.map([1, 2], each([10, 20]))`."""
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
        raise TypeError(f"a map works on a list, and {values.what} is not one")
    if isinstance(values, str | bytes | Mapping | Set) or not isinstance(values, Iterable):
        raise TypeError(f"a map works on a list, not on a {type(values).__name__}: pass a list")
    found = [*values]
    if any(isinstance(one, Placeholder) for one in found):
        raise TypeError(
            "a literal list of a map holds plain values: for a list of nodes or parameters, write"
            " [task.node(one) for one in ...]"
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
            f'a condition is made of facts, as node.facts["pages"] > 3, not {condition!r}'
        )


class WorkflowBuilder:
    """A workflow that is being described. `options` are the fields of a file beside its nodes."""

    def __init__(self, name: str, **options: Any) -> None:
        self._data = {"name": name, **replace_options(options, _of_input)}
        self.nodes: dict[str, NodeBuilder] = {}
        self._children: list[Bundle] = []
        caller = sys._getframe(1)
        self.origin = (caller.f_code.co_filename, caller.f_lineno)  # the place that warnings name

    def task(self, name: str, **task: Any) -> NodeBuilder:
        """Add a task. Its options are those of `coord.client.TaskSpec`."""
        return self.add(NodeBuilder(name, task))

    def approve(self, name: str, **options: Any) -> NodeBuilder:
        """Add a question to people. It has the facts `approved` and `decided_by`."""
        return self.add(NodeBuilder(name, {"approve": options}))

    def wait(self, name: str, *signals: str, **options: Any) -> NodeBuilder:
        """Add a wait for signals to the workflow: the first of them or, with `all`, each."""
        return self.add(NodeBuilder(name, {"wait": {"signals": [*signals], **options}}))

    def sleep(self, name: str, sleep_ms: int) -> NodeBuilder:
        """Add a time to wait."""
        return self.add(NodeBuilder(name, {"sleep_ms": sleep_ms}))

    def workflow(self, name: str, other: Bundle, **options: Any) -> NodeBuilder:
        """Add another workflow. With `abandon=True`, it goes on if this one is cancelled. All tasks
        in it take the `limits`, too."""
        self.need(other)
        return self.add(NodeBuilder(name, {"workflow": {"digest": other.digest, **options}}))

    def on_failure(self, task: HasOptions | None = None, /, **options: Any) -> None:
        """Run a task after the workflow has failed, was cancelled or has timed out. It is a
        function with `@agent.task()`, or has these options."""
        self._data["on_failure"] = {**(task.node_options() if task else {}), **options}

    def on_exit(self, task: HasOptions | None = None, /, **options: Any) -> None:
        """Run a task after the workflow has ended in any way, and after `on_failure`."""
        self._data["on_exit"] = {**(task.node_options() if task else {}), **options}

    def need(self, other: Bundle) -> None:
        """Let a definition be stored before this one, which has a node for it."""
        self._children.append(other)

    @property
    def needs(self) -> Sequence[Bundle]:
        """The definitions that have to be stored before its nodes can begin."""
        return needed_by(self._children)

    def add(self, node: N) -> N:
        """Add a node. Raises ValueError if another one has its name."""
        if node.name in self.nodes:
            raise ValueError(f"two nodes are called {node.name!r}: give one another name")
        self.nodes[node.name] = node
        return node

    def build(self, output: NodeBuilder | None = None) -> Bundle:
        """Return the definition, whose result is that of `output`. Raises DefinitionError with all
        that is wrong."""
        data = {**self._data, "nodes": self._described()}
        if output is not None:
            data["output"] = output.name
        definition = compiled(data, depth_with(self._children))
        return replace(Bundle.of(definition, self._children), warnings=self._warned(definition))

    def specs(self) -> Sequence[pb.NodeSpec]:
        """Return the nodes alone, for a workflow that runs already. Raises DefinitionError with all
        that is wrong."""
        definition = compiled({**self._data, "nodes": self._described()})
        self._warned(definition)
        return definition.nodes

    def warn(self, message: str) -> None:
        """Issue a DefinitionWarning about this workflow."""
        text = f"workflow {self._data['name']!r}: {message}"
        warnings.warn_explicit(text, DefinitionWarning, *self.origin, registry=_WARNED)

    def _warned(self, definition: pb.WorkflowDefinition) -> tuple[Problem, ...]:
        overridden = [one for node in self.nodes.values() for one in node._overridden()]
        found = (*overridden, *pitfalls_of(definition, in_python=True))
        for problem in found:
            self.warn(problem.message)
        return found

    def rename(self, node: NodeBuilder, name: str) -> None:
        """Give a node another name. Raises ValueError if that is taken, or if other nodes have
        named this one already."""
        if name in self.nodes:
            raise ValueError(f"two nodes are called {name!r}: give one another name")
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
