"""Compile plain data in workflow-file form to a definition message.

Files, the builder and `@agent.workflow` all use this compiler. An error in one field does not hide
errors in others.
"""

from __future__ import annotations

import base64
import binascii
from collections.abc import Callable
from typing import Any, Final

from coord.common.task_options.table import OPTIONS
from coord.pb import scheduling_pb2, task_spec_pb2
from coord.pb import workflow_pb2 as pb
from coord.workflow.canonical import arranged
from coord.workflow.checks import graph_problems
from coord.workflow.computed import drop_stand_ins, read_keys, take_computed
from coord.workflow.conditions import condition_of
from coord.workflow.enums import number_of
from coord.workflow.forms import (
    MAX_ARGUMENTS,
    MAX_NODES,
    MAX_TEXT_BYTES,
    ApproveForm,
    ArgumentForm,
    DefinitionForm,
    Form,
    GraphForm,
    SleepForm,
    TaskForm,
    WaitForm,
    WorkflowForm,
    name_mistake,
)
from coord.workflow.lists import nodes_mapped, read_lists
from coord.workflow.problems import MAX_PROBLEMS, DefinitionError, Path, Problem, shown
from coord.workflow.requirements import requirement_of
from coord.workflow.strict_json import json_bytes
from coord.workflow.validating import filled

_NEEDS: Final = frozenset(one.name for one in scheduling_pb2.Needs.DESCRIPTOR.fields)
_WHOLE_INPUT: Final = "*"
_OF_KEYS: Final = {one.name: one.only_with for one in OPTIONS if one.only_with}
_WORDS: Final = {one.name: one.words for one in OPTIONS if one.words}


def compiled(data: Any, depth: int = 0) -> pb.WorkflowDefinition:
    """Compile plain data to a definition. `depth` is how deeply its child workflows are nested.
    Raises DefinitionError listing every problem."""
    definition, problems = read_definition(data, depth)
    if problems:
        raise DefinitionError(problems)
    return definition


def read_definition(data: Any, depth: int = 0) -> tuple[pb.WorkflowDefinition, list[Problem]]:
    """Return as much of the definition as can be parsed, and every problem found."""
    reader = _Reader()
    definition = reader.definition(data)
    problems = reader.problems
    if isinstance(data, dict) and isinstance(data.get("nodes"), dict) and not reader.gave_up:
        problems += graph_problems(definition, reader.unclear, depth)
    return (definition if problems else arranged(definition)), problems


class _Reader:
    """`unclear` are the nodes of which it is not known after which others they come."""

    def __init__(self) -> None:
        self.problems: list[Problem] = []
        self.unclear: set[str] = set()
        self.gave_up = False
        self._schemas: dict[Path, bytes] = {}
        self._after_map: list[pb.NodeSpec] = []  # those that say only over what they map

    def definition(self, data: Any) -> pb.WorkflowDefinition:
        form = filled(DefinitionForm, data, (), self.problems)
        nodes = data.get("nodes") if isinstance(data, dict) else None
        found = pb.WorkflowDefinition()
        if form is not None:
            found.name, found.deadline_ms, found.output = form.name, form.deadline_ms, form.output
            if form.guards is not None:
                found.guards.MergeFrom(pb.Guards(**form.guards.model_dump()))
            found.input_schema = self._schema(form.input_schema, ("input_schema",))
            self._cleanup(found, form)
            read_keys(found, form, self.problems)
        if isinstance(nodes, dict):
            found.nodes.extend(self._nodes(nodes))
        if self._schemas:
            from coord.workflow.schemas import schema_problems  # jsonschema is slow to import

            self.problems += schema_problems(self._schemas)
        return found

    def _nodes(self, nodes: dict[str, Any]) -> list[pb.NodeSpec]:
        if len(nodes) > MAX_NODES:
            text = f"{len(nodes)} nodes exceed the limit of {MAX_NODES}"
            return self._give_up(f"{text}: use a map or a nested workflow", ("nodes",))
        specs = []
        for name, node in nodes.items():
            if len(self.problems) > MAX_PROBLEMS:
                text = "too many errors; this node and those after it were not checked"
                return self._give_up(text, ("nodes", name))
            specs.append(self.node(name, node))
        for node in self._after_map:
            sources = [one for one in nodes_mapped(node.map) if one in nodes]
            node.after.extend([pb.Edge(node=one) for one in sources if one != node.name])
        return specs

    def _give_up(self, message: str, path: Path) -> list[pb.NodeSpec]:
        self.problems.append(Problem(message, path))
        self.gave_up = True
        return []

    def _cleanup(self, found: pb.WorkflowDefinition, form: DefinitionForm) -> None:
        found.keep_children = not form.compensate_children
        for name in ("on_failure", "on_exit"):
            if (task := getattr(form, name)) is not None:
                self._keys(task, (name,))
                getattr(found, name).task.MergeFrom(task_of(task))

    def node(self, name: str, data: Any) -> pb.NodeSpec:
        path: Path = ("nodes", name)
        found = pb.NodeSpec(name=name)
        if not isinstance(data, dict):
            text = (
                "a node must be a mapping such as {queue: web, type: read_page}, not "
                f"{shown(data)}"
            )
            has_no_space = any(f":{sign}" in name for sign in "{['\"")
            if has_no_space:  # YAML takes it for a part of the name
                text = "add a space after the colon"
            self.problems.append(Problem(text, path, of_key=has_no_space))
            self.unclear.add(name)
            return found
        data = take_computed(found, data, path, self.problems)
        graph = {field: data[field] for field in data if field in GraphForm.model_fields}
        self._graph(found, graph, path)
        self._work(found, {field: data[field] for field in data if field not in graph}, path)
        drop_stand_ins(found)
        return found

    # ---- where a node stands, and on what it works

    def _graph(self, found: pb.NodeSpec, data: dict[str, Any], path: Path) -> None:
        before = len(self.problems)
        form = filled(GraphForm, data, path, self.problems)
        assert form is not None  # no field has to be there
        if any(one.path[2] in {"after", "join"} for one in self.problems[before:]):
            self.unclear.add(found.name)
        found.join = form.join
        for edge in form.after:
            found.after.add(node=edge.node, on=number_of(pb.EdgeKind, edge.on))
        if form.map is not None:
            found.map.MergeFrom(pb.MapSpec(**form.map.model_dump(exclude={"over"})))
            read_lists(found.map, form.map.over, (*path, "map", "over"), self.problems)
            if "after" not in data:
                self._after_map.append(found)
        if "when" in data:
            self._condition(found.when, form.when, (*path, "when"))
        if form.loop is not None:
            found.loop.max_iterations = form.loop.max_iterations
            self._condition(found.loop.until, form.loop.until, (*path, "loop", "until"))
        if form.compensate is not None:
            self._keys(form.compensate, (*path, "compensate"))
            found.compensate.task.MergeFrom(task_of(form.compensate))
        self._input(found, form, data, path)

    def _condition(self, found: pb.Condition, data: Any, path: Path) -> None:
        condition = condition_of(data, path, self.problems)
        if condition is not None:
            found.MergeFrom(condition)

    def _input(self, found: pb.NodeSpec, form: GraphForm, data: Any, path: Path) -> None:
        given = [name for name in ("args", "args_base64", "input") if name in data]
        if len(given) > 1:
            text = f"{given[0]} already defines the whole input: remove {given[1]}"
            self.problems.append(Problem(text, (*path, given[1])))
        elif given == ["args"]:
            found.args = self._json(form.args, (*path, "args"))
        elif form.args_base64 is not None:
            try:
                found.args = base64.b64decode(form.args_base64, validate=True)
            except (binascii.Error, ValueError) as error:
                self.problems.append(Problem(f"invalid base64: {error}", (*path, given[0])))
        elif given:
            self._arguments(found, form.input, (*path, "input"))

    def _arguments(self, found: pb.NodeSpec, data: Any, path: Path) -> None:
        if not isinstance(data, dict | list) or not data:
            text = f"input must be a list or a mapping of arguments, not {shown(data)}"
            self.problems.append(Problem(text, path))
            return
        names = [*data] if isinstance(data, dict) else range(len(data))
        for name in names:
            if isinstance(name, str) and (text := name_mistake(name, "this name")):
                self.problems.append(Problem(text, (*path, name), of_key=True))
                continue
            one, in_list = data[name], isinstance(data[name], list) and bool(data[name])
            if in_list and not isinstance(name, str) and len(names) > 1:
                text = (
                    "a list is not allowed here: name the arguments, as in {pages: [a, b], title: "
                    "c}"
                )
                self.problems.append(Problem(text, (*path, name)))
                continue
            one = {"value": []} if one == [] else one
            for number, part in enumerate(one if in_list else [one]):
                if len(self.problems) > MAX_PROBLEMS:
                    return
                place = (*path, name, number) if in_list else (*path, name)
                argument = self._argument(part, place)
                argument.name = name if isinstance(name, str) else ""
                argument.in_list = in_list
                found.input.append(argument)
        if len(found.input) > MAX_ARGUMENTS:
            text = (
                f"{len(found.input)} arguments exceed the limit of {MAX_ARGUMENTS}: use a map, or "
                "combine some results in an intermediate node"
            )
            self.problems.append(Problem(text, path))

    def _argument(self, given: Any, path: Path) -> pb.Argument:
        data = {"node": given} if isinstance(given, str) else given
        found, before = pb.Argument(), len(self.problems)
        form = filled(ArgumentForm, data, path, self.problems)
        if form is None or len(self.problems) > before:
            return found
        if len(data.keys() - {"field"}) != 1 or ("field" in data and "node" not in data):
            text = (
                "an argument must be one of node (with an optional field), fact, input, value or "
                f"item, not {shown(data)}"
            )
            self.problems.append(Problem(text, path))
        elif "value" in data:
            found.value = self._json(form.value, (*path, "value"))
        elif form.input is not None:
            found.input = "" if form.input == _WHOLE_INPUT else form.input
        elif form.node is not None:
            found.node, found.field = form.node, form.field or ""
        elif form.fact is not None:
            node, _, fact = form.fact.rpartition(".")
            if node and fact:
                found.fact_of, found.field = node, fact
            else:
                text = f"a fact must be NODE.FACT, such as plan.url, not {form.fact!r}"
                self.problems.append(Problem(text, (*path, "fact")))
        else:
            found.item, found.list_index = True, form.item or 0
        return found

    # ---- what a node does

    def _work(self, found: pb.NodeSpec, data: dict[str, Any], path: Path) -> None:
        kinds = [kind for kind in _KINDS if kind in data]
        if not kinds:
            task = filled(TaskForm, data, path, self.problems, others=_NODE_FIELDS)
            if task is not None:
                self._keys(task, path)
                found.task.task.MergeFrom(task_of(task))
            return
        kind = kinds[0]
        for name in data:
            if name != kind:
                text = (
                    f"a node with {kind!r} is not a task: remove {name!r}, or move it to a "
                    "separate node"
                )
                self.problems.append(Problem(text, (*path, name), of_key=True))
        form, add = _KINDS[kind]
        if kind == "sleep_ms":
            filled_form = filled(form, {kind: data[kind]}, path, self.problems)
        else:
            filled_form = filled(form, data[kind], (*path, kind), self.problems)
        if filled_form is not None:
            add(self, found, filled_form, (*path, kind))

    def _keys(self, task: TaskForm, path: Path) -> None:
        """Find options that mean nothing without a key."""
        given = task.model_dump(exclude_defaults=True)
        for field, key in _OF_KEYS.items():
            if field in given and key not in given:
                text = f"{field} requires {key}"
                self.problems.append(Problem(text, (*path, field)))

    def approval(self, found: pb.NodeSpec, form: ApproveForm, path: Path) -> None:
        found.approve.MergeFrom(
            pb.ApprovalNode(
                roles=form.roles,
                quorum=form.quorum,
                timeout_ms=form.timeout_ms or 0,
                on_timeout=number_of(pb.OnTimeout, form.on_timeout),
                answer_schema=self._schema(form.answer_schema, (*path, "answer_schema")),
                starter_may_decide=form.starter_may_decide,
                question=form.question,
            )
        )
        if (size := len(found.approve.answer_schema)) > MAX_TEXT_BYTES:
            text = f"this schema has {size} bytes; at most {MAX_TEXT_BYTES} are allowed: shorten it"
            self.problems.append(Problem(text, (*path, "answer_schema")))
        self._time_out(form, path)

    def wait(self, found: pb.NodeSpec, form: WaitForm, path: Path) -> None:
        found.wait.MergeFrom(
            pb.WaitNode(
                signals=form.signals,
                all=form.all,
                timeout_ms=form.timeout_ms or 0,
                on_timeout=number_of(pb.OnTimeout, form.on_timeout),
            )
        )
        if not form.signals:
            text = "wait names no signal: add one, or use sleep_ms to wait for a fixed time"
            self.problems.append(Problem(text, (*path, "signals")))
        self._time_out(form, path)

    def sleep(self, found: pb.NodeSpec, form: SleepForm, path: Path) -> None:
        found.wait.timeout_ms = form.sleep_ms
        found.wait.on_timeout = pb.ON_TIMEOUT_GO_ON

    def workflow(self, found: pb.NodeSpec, form: WorkflowForm, path: Path) -> None:
        found.workflow.MergeFrom(
            pb.ChildNode(digest=form.digest, abandon=form.abandon, limits=form.limits)
        )

    def _time_out(self, form: ApproveForm | WaitForm, path: Path) -> None:
        if "on_timeout" in form.model_fields_set and form.timeout_ms is None:
            text = "on_timeout requires timeout_ms"
            self.problems.append(Problem(text, (*path, "on_timeout")))

    # ---- JSON

    def _json(self, value: Any, path: Path) -> bytes:
        try:
            return json_bytes(value)
        except (ValueError, RecursionError) as error:
            self.problems.append(Problem(f"invalid JSON: {error}", path))
            return b""

    def _schema(self, schema: Any, path: Path) -> bytes:
        if schema is None:
            return b""
        if found := self._json(schema, path):
            self._schemas[path] = found
        return found


_KINDS: Final[dict[str, tuple[type[Form], Callable[..., None]]]] = {
    "approve": (ApproveForm, _Reader.approval),
    "wait": (WaitForm, _Reader.wait),
    "sleep_ms": (SleepForm, _Reader.sleep),
    "workflow": (WorkflowForm, _Reader.workflow),
}
_NODE_FIELDS: Final = {**GraphForm.model_fields, **dict.fromkeys(_KINDS)}


def task_of(form: TaskForm) -> task_spec_pb2.TaskSpec:
    """Convert a task's options to its message."""
    given = form.model_dump(exclude_defaults=True)
    requires = given.pop("requires", [])
    for name in _WORDS.keys() & given.keys():
        given[name] = _WORDS[name].index(given[name])
    needs = {name: given.pop(name) for name in _NEEDS & given.keys()}
    found = task_spec_pb2.TaskSpec(**given)
    if needs or requires:
        if "concurrency_key" in needs:
            is_single = needs.setdefault("concurrency_limit", 1) == 1
            needs["exclusive"] = is_single and "concurrency_strategy" not in form.model_fields_set
        found.needs.MergeFrom(scheduling_pb2.Needs(**needs))
        found.needs.requirements.extend([requirement_of(text) for text in requires])
    return found
