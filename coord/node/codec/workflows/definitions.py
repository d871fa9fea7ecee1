"""The conversion of workflow definitions, and of the nodes, facts and items that a commit adds."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from google.protobuf.message import Message

from coord.core.base.levels import (
    CLEANUP_DELAY_LEVEL,
    DEFINITION_FIELDS_LEVEL,
    EXCLUSIVE_KEYS_LEVEL,
)
from coord.core.base.values import Read
from coord.core.tasks.flows import Commit, CommittedAck, CommittedItem, CommittedSignal
from coord.core.workflows.definitions.model import (
    Approval,
    Argument,
    ArgumentKind,
    Child,
    Cleanup,
    Combine,
    Condition,
    Definition,
    Edge,
    FactValue,
    Guards,
    Keys,
    ListKind,
    Loop,
    MapList,
    MapOver,
    Node,
    Wait,
    Work,
)
from coord.core.workflows.state.records import Facts
from coord.node.codec.errors import DecodeError
from coord.node.codec.tasks.specs import spec_in
from coord.node.codec.topics.commands import new_message
from coord.pb import workflow_pb2 as pb
from coord.workflow.digest import canonical_bytes, digest_of_bytes

_MAX_DEPTH: Final = 50  # of messages in messages; more are refused before they are looked at
# In every message of a definition.
_FIRST_FIELD_OF_LEVEL: Final = {
    DEFINITION_FIELDS_LEVEL: 100,
    CLEANUP_DELAY_LEVEL: 300,
    EXCLUSIVE_KEYS_LEVEL: 400,
}
_ARGUMENTS: Final = {
    "node": ArgumentKind.NODE,
    "input": ArgumentKind.INPUT,
    "value": ArgumentKind.VALUE,
    "item": ArgumentKind.ITEM,
    "fact_of": ArgumentKind.FACT,
}
_LISTS: Final = {
    "items_of": ListKind.ITEMS,
    "node": ListKind.RESULT,
    "input": ListKind.INPUT,
    "value": ListKind.VALUE,
    "flatten": ListKind.FLATTENED,
}
_COMBINED: Final = {"all": Combine.ALL, "any": Combine.ANY}


def canonical(definition: pb.WorkflowDefinition) -> tuple[bytes, str]:
    """Return the canonical bytes of a definition, and its digest."""
    source = canonical_bytes(definition)
    return source, digest_of_bytes(source)


def canonical_before_level(definition: pb.WorkflowDefinition, level: int) -> tuple[bytes, str]:
    """Do the same as `canonical` without the fields of this feature level and later ones."""
    known = pb.WorkflowDefinition()
    known.CopyFrom(definition)
    _clear_fields_from(_FIRST_FIELD_OF_LEVEL[level], known)
    return canonical(known)


def _clear_fields_from(first: int, message: Message) -> None:
    for field, value in message.ListFields():
        if field.number >= first:
            message.ClearField(field.name)
        elif field.message_type is not None and not field.message_type.GetOptions().map_entry:
            for inner in [value] if isinstance(value, Message) else value:
                _clear_fields_from(first, inner)


def definition_in(m: pb.WorkflowDefinition) -> Definition:
    """Return a definition in the core's form."""
    guards = m.guards
    return Definition(
        m.name,
        tuple([node_in(node) for node in m.nodes]),
        m.deadline_ms,
        Guards(guards.max_tasks, guards.max_depth, guards.max_repeats),
        m.output,
        m.input_schema,
        cleanup=Cleanup(
            spec_in(m.on_failure.task) if m.HasField("on_failure") else None,
            spec_in(m.on_exit.task) if m.HasField("on_exit") else None,
            m.keep_children,
        ),
        keys=_keys_in(m.keys) if m.HasField("keys") else None,
    )


def _keys_in(m: pb.WorkflowKeys) -> Keys:
    computed = tuple([_argument_in(one) for one in m.computed])
    return Keys(computed, m.concurrency_limit, m.concurrency_strategy)


def node_in(m: pb.NodeSpec) -> Node:
    """Return a node. Raises DecodeError if it does not say what it does."""
    over, loop = m.map, m.loop
    return Node(
        m.name,
        _work_in(m),
        tuple([Edge(edge.node, edge.on) for edge in m.after]),
        m.join,
        _condition_in(m.when, 0) if m.HasField("when") else None,
        m.args if m.HasField("args") else None,
        MapOver(
            over.over,
            over.window,
            over.tolerate_permille,
            over.batch,
            over.finish_all,
            _lists_in(over),
        )
        if m.HasField("map")
        else None,
        Loop(_condition_in(loop.until, 0), loop.max_iterations) if m.HasField("loop") else None,
        spec_in(m.compensate.task) if m.HasField("compensate") else None,
        tuple([_argument_in(one) for one in m.input]),
        computed=tuple([_argument_in(one) for one in m.computed]),
    )


def _lists_in(over: pb.MapSpec) -> tuple[MapList, ...]:
    found = []
    for m in over.lists:
        kind = m.WhichOneof("is")
        if kind is None:
            raise DecodeError(
                "a map has a list without a source: set items_of, node, input, value or flatten"
            )
        of = m.items_of or m.node or m.flatten
        found.append(MapList(int(_LISTS[kind]), of, m.input or m.field, m.value))
    return tuple(found)


def _argument_in(m: pb.Argument) -> Argument:
    kind = m.WhichOneof("is")
    if kind is None:
        raise DecodeError("an argument is empty: set node, input, value, item or fact_of")
    of = str(m.list_index or "") if kind == "item" else m.node or m.fact_of or m.input
    return Argument(_ARGUMENTS[kind], m.name, of, m.value, m.in_list, m.field)


def put_argument(one: Argument, m: pb.Argument, read: Read) -> None:
    """Write an argument to a message. Facts have become values before that."""
    m.name, m.in_list, m.field = one.name, one.in_list, one.field
    if one.kind == ArgumentKind.NODE:
        m.node = one.of
    elif one.kind == ArgumentKind.INPUT:
        m.input = one.of
    elif one.kind == ArgumentKind.VALUE:
        m.value = read(one.value)
    else:
        m.item = True


def _work_in(m: pb.NodeSpec) -> Work:
    does = m.WhichOneof("does")
    if does == "task":
        return spec_in(m.task.task)
    if does == "approve":
        one = m.approve
        return Approval(
            tuple(one.roles),
            one.quorum,
            one.timeout_ms,
            one.on_timeout,
            one.answer_schema,
            one.starter_may_decide,
            one.question,
        )
    if does == "wait":
        wait = m.wait
        return Wait(tuple(wait.signals), wait.all, wait.timeout_ms, wait.on_timeout)
    if does == "workflow":
        return Child(
            m.workflow.digest, m.workflow.abandon, tuple(sorted(m.workflow.limits.items()))
        )
    raise DecodeError(f"node {m.name!r} has no action: set task, approve, wait or workflow")


def _condition_in(m: pb.Condition, depth: int) -> Condition:
    kind = m.WhichOneof("is")
    if depth > _MAX_DEPTH:
        raise DecodeError("conditions are nested too deeply")
    if kind == "fact":
        fact = m.fact
        value = value_in(fact.value)
        wanted = 0 if value is None else value  # false and an empty text are values, too
        return Condition(Combine.FACT, (), fact.node, fact.name, fact.comparison, wanted)
    if kind == "not":
        return Condition(Combine.NOT, (_condition_in(getattr(m, "not"), depth + 1),))
    if kind is None:
        raise DecodeError("a condition is empty: set fact, all, any or not")
    combined: Any = getattr(m, kind)
    return Condition(_COMBINED[kind], tuple([_condition_in(one, depth + 1) for one in combined.of]))


def value_in(m: pb.FactValue) -> FactValue | None:
    """Return the value of a fact; None if it has none."""
    kind = m.WhichOneof("value")
    value: FactValue | None = None if kind is None else getattr(m, kind)
    return value


def facts_in(m: Mapping[str, pb.FactValue]) -> Facts:
    """Return facts, sorted by name. Raises DecodeError if one has no value."""
    facts = []
    for name in sorted(m):
        value = value_in(m[name])
        if value is None:
            raise DecodeError(f"fact {name!r} has no value")
        facts.append((name, value))
    return tuple(facts)


def put_facts(facts: Facts, m: Any) -> None:
    """Write facts to a map field of a message."""
    for name, value in facts:
        if isinstance(value, bool):
            m[name].flag = value
        elif isinstance(value, int):
            m[name].number = value
        elif isinstance(value, float):
            m[name].real = value
        else:
            m[name].text = value


def items_in(messages: Iterable[pb.MapItem]) -> tuple[CommittedItem, ...]:
    """Return the items for maps."""
    return tuple([_item_in(one) for one in messages])


def _item_in(m: pb.MapItem) -> CommittedItem:
    limits = m.limits
    return CommittedItem(m.payload, m.fairness_key, tuple(sorted(limits.items())) if limits else ())


def commit_in(m: pb.Commit) -> Commit:
    """Return a commit in the core's form."""
    return Commit(
        facts_in(m.facts),
        items_in(m.items),
        tuple([node_in(node) for node in m.children]),
        tuple([CommittedSignal(one.name, one.value, one.id) for one in m.signals]),
        tuple([(one.name, one.fencing_token) for one in m.releases]),
        items_in_result=m.items_in_result,
        messages=tuple([new_message(one) for one in m.messages]),
        acks=tuple([CommittedAck(a.topic, a.subscription, a.offset, a.token) for a in m.acks]),
    )
