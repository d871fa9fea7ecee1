"""The commands and questions of core scenarios about workflows, by their words.

define name=w nodes=a;b/<a;c/<a+b!/join=1     nodes, and what each has behind slashes:

    <a+b!        comes after a and b; a mark says on what: ! failure, * done, ~ skipped
    join=1       so many edges must hold
    when=a.n>3   a condition; several, joined with &, must all hold
    args=x       what it works on
    map=a:window:permille:batch           in place of a, lists joined with +: b for items, b. for
                 a result, b* flattened, . or .field for the input
    loop=a.n>3:5 until that holds, 5 times at most
    undo=q       compensated by a task of this queue
    queue=q      q is the default; task options: tries=1 ask
    approve=role|role:quorum:timeout:on   on: 0 fail, 1 approve, 2 reject
    wait=s|s:timeout:on                   all: for each of them
    child=name   another workflow; abandon; limits=name:cost+name:cost

With `spared`, `define` accepts nodes that ignore an approval's decision.

`complete` takes commit=n:3,ok:true items=a|b children=x;y/<x signals=s:value releases=lock:token"""

from __future__ import annotations

import re
from hashlib import sha256
from typing import Any

from coord.core.base.refusal import Rejected
from coord.core.explain.workflow import explain_workflow
from coord.core.state import State
from coord.core.tasks.family import Parent
from coord.core.tasks.flows import Commit, CommittedItem, CommittedSignal
from coord.core.tasks.records import Task
from coord.core.tasks.spec import TaskSpec
from coord.core.workflows.data.inputs import input_of_task, results_handed_out
from coord.core.workflows.data.results import Result
from coord.core.workflows.definitions.model import (
    Approval,
    Child,
    Combine,
    Comparison,
    Condition,
    Definition,
    Edge,
    EdgeKind,
    FactValue,
    Guards,
    ListKind,
    Loop,
    MapList,
    MapOver,
    Node,
    Wait,
)
from coord.core.workflows.operations.approvals import Decide
from coord.core.workflows.operations.control import (
    ControlNode,
    ControlWorkflow,
    NodeControl,
    SignalWorkflow,
    WorkflowControl,
)
from coord.core.workflows.operations.definitions import DeleteDefinition, PutDefinition
from coord.core.workflows.operations.fork import ForkWorkflow
from coord.core.workflows.operations.redrive import RedriveWorkflow
from coord.core.workflows.operations.start import StartWorkflow
from coord.core.workflows.operations.upgrade import UpgradeWorkflow
from coord.core.workflows.queries.views import get_workflow, history, workflow_nodes
from coord.core.workflows.state.records import Facts
from coord.core.workflows.state.tables import flow_tables
from tests.support.references import plain

Args = dict[str, str]

_MARKS = {"!": EdgeKind.FAILURE, "*": EdgeKind.DONE, "~": EdgeKind.SKIPPED}
_SIGNS = {
    "!=": Comparison.NOT_EQUAL,
    ">=": Comparison.GREATER_OR_EQUAL,
    "<=": Comparison.LESS_OR_EQUAL,
    ">": Comparison.GREATER,
    "<": Comparison.LESS,
    "=": Comparison.EQUAL,
    "?": Comparison.PRESENT,
}


def digest_of(name: str, version: str = "") -> str:
    return sha256(f"{name}{version}".encode()).hexdigest()


def value_of(text: str) -> FactValue:
    if text in {"true", "false"}:
        return text == "true"
    if re.fullmatch(r"\d+\.\d+", text):
        return float(text)
    return int(text) if text.lstrip("-").isdigit() else text


def _facts(text: str) -> Facts:
    pairs = [part.partition(":") for part in text.split(",") if part]
    return tuple(sorted((name, value_of(value)) for name, _, value in pairs))


def _condition(text: str) -> Condition:
    parts = [_fact(part) for part in text.split("&")]
    return parts[0] if len(parts) == 1 else Condition(Combine.ALL, tuple(parts))


def _fact(text: str) -> Condition:
    for sign, comparison in _SIGNS.items():
        left, found, value = text.partition(sign)
        if found:
            node, _, name = left.partition(".")
            return Condition(Combine.FACT, (), node, name, comparison, value_of(value or "0"))
    raise ValueError(text)


def _edge(text: str) -> Edge:
    return Edge(text[:-1], _MARKS[text[-1]]) if text[-1] in _MARKS else Edge(text)


def _numbers(parts: list[str]) -> list[int]:
    return [int(part or "0") for part in parts]


def _does(words: Args) -> Any:
    if "approve" in words:
        roles, *numbers = words["approve"].split(":")
        names = tuple(role for role in roles.split("|") if role)
        return Approval(names, *_numbers(numbers), starter_may_decide="self" in words)
    if "wait" in words:
        names, *numbers = words["wait"].split(":")
        signals = tuple(name for name in names.split("|") if name)
        return Wait(signals, "all" in words, *_numbers(numbers))
    if "child" in words:
        limits = [one.split(":") for one in words.get("limits", "").split("+") if one]
        costs = tuple(sorted((name, int(cost)) for name, cost in limits))
        return Child(digest_of(words["child"]), "abandon" in words, costs)
    tries = int(words.get("tries", "0"))
    return TaskSpec(
        words.get("queue", "q"), b"", max_attempts=tries, on_exhausted=2 * ("ask" in words)
    )


def _list(text: str) -> MapList:
    node, dot, field = text.partition(".")
    if dot:
        return MapList(int(ListKind.RESULT if node else ListKind.INPUT), node, field)
    kind = ListKind.FLATTENED if text.endswith("*") else ListKind.ITEMS
    return MapList(int(kind), text.removesuffix("*"))


def node_of(text: str) -> Node:
    name, *parts = text.split("/")
    after = tuple(_edge(one) for part in parts if part[0] == "<" for one in part[1:].split("+"))
    words = {key: value for key, _, value in (part.partition("=") for part in parts)}
    over = loop = None
    if "map" in words:
        source, *numbers = words["map"].split(":")
        over = MapOver(source, *_numbers(numbers))
        if set(source) & set("+.*"):
            over = over._replace(over="", lists=tuple(_list(one) for one in source.split("+")))
    if "loop" in words:
        until, _, most = words["loop"].partition(":")
        loop = Loop(_condition(until), int(most))
    return Node(
        name,
        _does(words),
        after,
        int(words.get("join", "0")),
        _condition(words["when"]) if "when" in words else None,
        words["args"].encode() if "args" in words else None,
        over,
        loop,
        TaskSpec(words["undo"], b"") if "undo" in words else None,
    )


def _nodes(text: str) -> tuple[Node, ...]:
    return tuple(node_of(one) for one in text.split(";") if one)


def _define(a: Args) -> PutDefinition:
    guards = Guards(*_numbers(a.get("guards", "0:0:0").split(":")))
    definition = Definition(
        a["name"], _nodes(a["nodes"]), int(a.get("deadline", "0")), guards, a.get("output", "")
    )
    digest = digest_of(a["name"], a.get("v", ""))
    return PutDefinition(definition, a["nodes"].encode(), digest, is_spared="spared" in a)


def _items(a: Args) -> tuple[CommittedItem, ...]:
    items = [CommittedItem(item.encode()) for item in a.get("items", "").split("|") if item]
    return tuple(items * int(a.get("times", "1")))


def parent_of(a: Args) -> Parent | None:
    """Take the parent out of the arguments."""
    if "parent" not in a:
        return None
    task_id, token, *flags = a.pop("parent").split(":")
    return Parent(task_id, int(token), "called" in flags, "hedged" in flags)


def commit_of(a: Args) -> Commit | None:
    """The commit in the words of `complete`, if there is one."""
    if not {"commit", "items", "children", "signals", "releases"} & a.keys():
        return None
    items = _items(a)
    signals = [one.partition(":") for one in a.get("signals", "").split(",") if one]
    releases = [one.partition(":") for one in a.get("releases", "").split(",") if one]
    return Commit(
        _facts(a.get("commit", "")),
        items,
        _nodes(a.get("children", "")),
        tuple(CommittedSignal(name, value.encode(), f"{name}-c") for name, _, value in signals),
        tuple((name, int(token)) for name, _, token in releases),
    )


def _control(control: WorkflowControl) -> Any:
    return lambda a: ControlWorkflow(
        a["id"], control, a.get("reason", ""), int(a.get("grace", "0"))
    )


def _control_node(control: NodeControl) -> Any:
    return lambda a: ControlNode(
        a["id"],
        a["node"],
        control,
        a.get("result", "").encode(),
        _facts(a.get("facts", "")),
        a.get("reason", ""),
        _items(a),
    )


WORKFLOWS: dict[str, Any] = {
    "define": _define,
    "undefine": lambda a: DeleteDefinition(digest_of(a["name"], a.get("v", ""))),
    "start": lambda a: StartWorkflow(
        a.get("id", ""),
        a["name"],
        a.get("input", "").encode(),
        _facts(a.get("attributes", "")),
        int(a.get("retention", "0")),
        parent_of(a),
    ),
    "send": lambda a: SignalWorkflow(
        a["id"], a["signal"], a.get("value", "").encode(), a.get("sid", f"{a['signal']}-1")
    ),
    "decide": lambda a: Decide(
        a["id"], a["node"], "reject" not in a, a.get("answer", "").encode(), a.get("by", "")
    ),
    "pause-workflow": _control(WorkflowControl.PAUSE),
    "resume-workflow": _control(WorkflowControl.RESUME),
    "cancel-workflow": _control(WorkflowControl.CANCEL),
    "retry-node": _control_node(NodeControl.RETRY),
    "redrive-workflow": lambda a: RedriveWorkflow(a["id"], a.get("reason", "")),
    "fork-workflow": lambda a: ForkWorkflow(
        a["id"],
        a["node"],
        a.get("new", ""),
        a["input"].encode() if "input" in a else None,
        a.get("name", ""),
    ),
    "skip-node": _control_node(NodeControl.SKIP),
    "complete-node": _control_node(NodeControl.COMPLETE),
    "upgrade": lambda a: UpgradeWorkflow(a["id"], digest_of(a["name"], a.get("v", ""))),
}


def task_of_node(state: State, path: str, unit: int = -1) -> Task:
    """The latest task of a node, as w1/node; or that of a number within a map."""
    tables, (workflow_id, _, name) = flow_tables(state), path.rpartition("/")
    if ("", workflow_id) not in tables.by_name:  # a node that a task has added has slashes, too
        workflow_id, _, name = path.partition("/")
    serial = tables.by_name["", workflow_id]
    node = tables.nodes[serial, tables.graph(tables.workflows[serial]).places[name]]
    if node.tasks is None or unit < 0:
        made = tables.workflows[serial].made
        place = tables.graph(tables.workflows[serial]).places[name]
        found = [state.tasks[one] for one in made if one in state.tasks]
        return [task for task in found if task.flow and task.flow.node == place][-1]
    return state.tasks[node.tasks[unit]]


def show_workflow(state: State, a: Args) -> list[str]:
    """The state of a workflow, and each of its nodes in a line."""
    found = get_workflow(state, a["id"], a.get("ns", ""))
    nodes = workflow_nodes(state, a["id"], namespace=a.get("ns", ""))
    if isinstance(found, Rejected) or isinstance(nodes, Rejected):
        return ["not found"]
    ended = f"{found.nodes_ended}/{found.node_count}"
    said = [f" result={plain(found.result).decode()}" if found.result else ""]
    said.append(f" error={found.error!r}" if found.error else "")
    lines = [f"{found.name} {found.state.name} {ended}{''.join(said)}"]
    for node in nodes[0]:
        line = f"{node.name} {node.state.name}"
        for key, value in zip(node._fields[2:], node[2:], strict=True):
            if value not in {0, "", ()}:
                line += f" {key}={','.join(value) if key == 'task_ids' else value}"
        lines.append(line)
    return lines


def explain(state: State, a: Args) -> list[str]:
    found = explain_workflow(state, a["id"])
    if isinstance(found, Rejected):
        return ["not found"]
    nodes = [
        f"{one.node} {one.state.name}: {one.reason} {','.join(one.waits_for)}".rstrip()
        for one in found.nodes
    ]
    return [found.summary, *nodes]


def show_history(state: State, a: Args) -> list[str]:
    found = history(state, a["id"], int(a.get("after", "0")))
    if isinstance(found, Rejected):
        return ["not found"]
    return [
        f"{one.number} {one.kind} {one.node} {one.actor} {one.detail}".rstrip() for one in found[0]
    ]


def _plain_result(result: Result) -> tuple[int, bytes | None]:
    return result[0], None if result[1] is None else plain(result[1])


def show_input(state: State, a: Args) -> list[str]:
    """What a task works on."""
    tables, task = flow_tables(state), task_of_node(state, a["node"], int(a.get("unit", "-1")))
    found = input_of_task(tables, task, state.level, plain)
    assert task.flow is not None
    results = results_handed_out(tables, tables.workflows[task.flow.workflow], found.before)
    lines = [f"payload={plain(found.payload).decode()}"]
    lines += [f"item {plain(item).decode()}" for item in found.items]
    lines += [
        f"before {one.place} count={one.in_all} {given and tuple(map(_plain_result, given))}"
        for one, given in zip(found.before, results, strict=True)
    ]
    return lines + [f"argument {one.of or plain(one.value).decode()}" for one in found.arguments]
