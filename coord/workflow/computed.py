"""Options whose values come from the data of a run, as files have them:

    concurrency_key: {input: customer.id}
    labels: {user: {item: author}}
    delay_ms: {fact: plan.wait_ms}

They are taken out of a node before its other fields are read, and become `NodeSpec.computed`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

from coord.pb import scheduling_pb2
from coord.pb import workflow_pb2 as pb
from coord.workflow.enums import name_of, number_of
from coord.workflow.forms import DefinitionForm, SourceForm, name_mistake
from coord.workflow.problems import Path, Problem, shown
from coord.workflow.strict_json import json_bytes, json_value
from coord.workflow.validating import filled

MAX_COMPUTED: Final = 16
KEYS: Final = ("concurrency_key", "fairness_key", "affinity_key")
_STAND_INS: Final = {**dict.fromkeys(KEYS, "key"), "delay_ms": 0, "sleep_ms": 1}
_OF_WORKFLOWS: Final = KEYS[:2]

Place = tuple[str, ...]
"""Where an option is in its node: ("compensate", "labels", "user")."""


def replace_options(
    data: Mapping[str, Any], change: Callable[[Place, Any], Any], at: Place = ()
) -> dict[str, Any]:
    """Return a node with each option that can be computed replaced by what `change` returns."""
    found = dict(data)
    for name, value in data.items():
        if name in _STAND_INS or at[-1:] == ("labels",):
            found[name] = change((*at, name), value)
        elif isinstance(value, dict) and (name == "labels" or (name == "compensate" and not at)):
            found[name] = replace_options(value, change, (*at, name))
    return found


def place_of(name: str) -> Place:
    """Return the place of an option by its name in `NodeSpec.computed`."""
    return tuple(name.split(".", 2 if name.startswith("compensate.") else 1))


def take_computed(
    found: pb.NodeSpec, data: dict[str, Any], path: Path, problems: list[Problem]
) -> dict[str, Any]:
    """Move the computed options of a node into its message. Return the node with stand-ins for
    them, which `drop_stand_ins` removes from the message again."""

    def take(place: Place, value: Any) -> Any:
        if not isinstance(value, dict):
            return value
        source = _source(value, (*path, *place), problems)
        if source is not None:
            source.name = ".".join(map(str, place))
            found.computed.append(source)
            # The node's form reports a label that is invalid by itself.
            text = name_mistake(source.name, "the path of this computed option")
            if text and not name_mistake(str(place[-1])):
                problems.append(Problem(text, (*path, *place), of_key=True))
        return "label" if "labels" in place[:-1] else _STAND_INS[place[-1]]

    rest = replace_options(data, take)
    found.computed.sort(key=lambda one: one.name)
    if len(found.computed) > MAX_COMPUTED:
        problems.append(Problem(f"at most {MAX_COMPUTED} options can be computed from data", path))
    return rest


def drop_stand_ins(found: pb.NodeSpec) -> None:
    """Remove what `take_computed` has put in the place of computed options."""
    for one in found.computed:
        place = place_of(one.name)
        undoes = place[0] == "compensate"
        if place == ("sleep_ms",):
            found.wait.timeout_ms = 0
        elif found.HasField("compensate" if undoes else "task"):
            task = (found.compensate if undoes else found.task).task
            if "labels" in place[:-1]:
                task.labels.pop(place[-1], None)
            elif place[-1] in KEYS:
                setattr(task.needs, place[-1], "")


def _source(data: dict[str, Any], path: Path, problems: list[Problem]) -> pb.Argument | None:
    before = len(problems)
    form = filled(SourceForm, data, path, problems)
    if form is None or len(problems) > before:
        return None
    node, _, fact = (form.fact or "").rpartition(".")
    if len(data.keys() - {"field" if form.node else "list" if form.item else ""}) == 1:
        if form.input:
            return pb.Argument(input="" if form.input == "*" else form.input)
        if form.node:
            return pb.Argument(node=form.node, field=form.field or "")
        if node and fact:
            return pb.Argument(fact_of=node, field=fact)
        if form.item:
            field = "" if form.item is True else form.item
            return pb.Argument(item=True, field=field, list_index=form.list)
    text = (
        "a computed value must be {input: customer}, {item: customer}, {fact: plan.customer} or "
        f"{{node: plan, field: customer}}, not {shown(data)}"
    )
    problems.append(Problem(text, path))
    return None


def read_keys(found: pb.WorkflowDefinition, form: DefinitionForm, problems: list[Problem]) -> None:
    """Give a definition the keys of a whole workflow."""
    for name in _OF_WORKFLOWS:
        given, source = getattr(form, name), None
        if isinstance(given, dict) and given.keys() == {"input"}:
            source = _source(given, (name,), problems)
        elif isinstance(given, str):
            source = pb.Argument(value=json_bytes(given)) if given else None
        else:
            text = (
                f"{name} of a workflow must be a string or {{input: customer}}, not {shown(given)}"
            )
            problems.append(Problem(text, (name,)))
        if source is not None:
            source.name = name
            found.keys.computed.append(source)
    if form.concurrency_key:
        kinds = scheduling_pb2.ConcurrencyStrategy
        found.keys.concurrency_strategy = number_of(kinds, form.concurrency_strategy)
        found.keys.concurrency_limit = 0 if form.concurrency_limit == 1 else form.concurrency_limit
        return
    problems += [
        Problem(f"{name} requires concurrency_key", (name,))
        for name in sorted({"concurrency_limit", "concurrency_strategy"} & form.model_fields_set)
    ]


def put_computed(data: dict[str, Any], computed: Iterable[pb.Argument]) -> None:
    """Write computed options into the data of their node, or of their workflow."""
    for one in computed:
        *above, name = place_of(one.name)
        inner = data
        for step in above:
            inner = inner.setdefault(step, {})
        inner[name] = _source_data(one)


def keys_data(keys: pb.WorkflowKeys) -> dict[str, Any]:
    """Return the keys of a whole workflow as the fields of a file."""
    data: dict[str, Any] = {}
    put_computed(data, keys.computed)
    if keys.concurrency_limit:
        data["concurrency_limit"] = keys.concurrency_limit
    if keys.concurrency_strategy:
        kinds = scheduling_pb2.ConcurrencyStrategy
        data["concurrency_strategy"] = name_of(kinds, keys.concurrency_strategy)
    return data


def _source_data(one: pb.Argument) -> Any:
    kind = one.WhichOneof("is")
    if kind == "value":
        return json_value(one.value)
    if kind == "input":
        return {"input": one.input or "*"}
    if kind == "item":
        return {"item": one.field or True} | ({"list": one.list_index} if one.list_index else {})
    if kind == "fact_of":
        return {"fact": f"{one.fact_of}.{one.field}"}
    return {"node": one.node, "field": one.field} if one.field else {"node": one.node}
