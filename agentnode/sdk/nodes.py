"""Workflow nodes, which represent tasks inside an `@agent.workflow()` function.

    plan = make_plan.node(topic)
    pages = read_page.map(plan.items, window=50, tolerate=permille(50))
    ok = approve("editor", roles=["editor"], timeout=days(1))
    return publish.node(pages).when(ok.approved)

Nodes are placeholders without values, because the function runs before the workflow does.
"""

from __future__ import annotations

import json
import math
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final, Generic, Literal, Self, TypeVar

from pydantic import TypeAdapter

from agentnode.base.durations import Duration, Share, looks_like_a_count, to_ms, to_permille
from agentnode.base.values import ValueType
from agentnode.handler.draft import current, workflow_only
from agentnode.sdk.computed import split_computed
from agentnode.sdk.maps import with_lists
from agentnode.sdk.options import rates_of, spec_of
from agentnode.sdk.shadowing import refuse_shadowing
from agentnode.sdk.signature import TaskSignature
from coord.client.durations import option_value
from coord.client.tasks.convert import spec_message
from coord.common.task_options.table import OPTIONS
from coord.workflow.builder import HasOptions, Mappable, NodeBuilder
from coord.workflow.describing import task_data
from coord.workflow.expressions import Condition, Fact, Input, Items, Placeholder, path_of
from coord.workflow.problems import Problem

R = TypeVar("R")

_RULES: Final = ("window", "tolerate", "batch", "finish_all")
_NOT_OF_NODES: Final = frozenset(one.name for one in OPTIONS if not one.in_workflows)
_IGNORED: Final = {
    "idempotency_key": "every run creates its own task, so start the workflow with an id instead",
    "not_before_unix_ms": "put a delay() before the node",
    "retention_ms": "results are kept as long as the run, so pass it to the workflow's start()",
}


def _tolerance(share: Share) -> int:
    """Return `tolerate` in thousandths, rounded up so that 1/3 allows one failure in three."""
    count = to_permille(share)
    if isinstance(share, float):
        return math.ceil(round(share * 1_000, 6))
    if looks_like_a_count(share):
        current().warn(
            f"tolerate={share} means that {share / 10:g}% of the items may fail, not {share} of"
            f" them: write a fraction such as 0.05, or permille({share}) if that is intended"
        )
    return count


class Node(NodeBuilder, Generic[R]):
    """A workflow node whose result has type R."""

    def __init__(
        self, name: str, does: Mapping[str, Any], result_type: ValueType | None = None
    ) -> None:
        super().__init__(name, does)
        self.result_type = result_type or ValueType(Any)
        self._by_name: Callable[[], Mapping[str, Any]] | None = None  # its arguments, for a loop

    def named(self, name: str) -> Self:
        """Rename the node, which is named after its function by default. Call this before other
        nodes refer to it."""
        current().rename(self, name)
        return self

    def map(
        self,
        items: Mappable,
        *,
        window: int = 100,
        tolerate: Share = 0,
        batch: int = 1,
        finish_all: bool = False,
    ) -> Self:
        """Run the node once per item of another node. `tolerate` also accepts a fraction below 1.
        See `NodeBuilder.map`."""
        return super().map(
            items, window=window, tolerate=_tolerance(tolerate), batch=batch, finish_all=finish_all
        )

    def compensate(self, task: HasOptions | None = None, /, **options: Any) -> Self:
        """Register a task that undoes this node if the workflow later fails or is cancelled. The
        task receives the node's result. Pass an `@agent.task()` function, or task options."""
        converted = {  # a definition takes a choice as its word
            name: value if isinstance(value, str) else option_value(name, value)
            for name, value in options.items()
        }
        return super().compensate(task, **converted)

    def loop(self, *, until: Condition, max_iterations: int) -> Self:
        """Repeat the node until a condition on its facts is true. From the second iteration on, the
        previous result replaces the first argument, and the other arguments stay the same."""
        if self._by_name is not None:
            self.input_is_default()
            self.input(**self._by_name())
        return super().loop(until=until, max_iterations=max_iterations)


class Approval(Node[Any]):
    """A human approval node. Its result is the approver's answer."""

    @property
    def approved(self) -> Fact:
        """Whether approval was granted, for use in conditions."""
        return self.facts["approved"]

    @property
    def decided_by(self) -> Fact:
        """The user who decided, for use in conditions."""
        return self.facts["decided_by"]


@workflow_only("ctx.approve(name, content)")
def approve(
    name: str,
    *,
    question: str = "",
    roles: Sequence[str] = (),
    quorum: int = 1,
    timeout: Duration | None = None,
    on_timeout: Literal["fail", "approve", "reject"] = "fail",
    answer: Any = None,
    starter_may_decide: bool = False,
) -> Approval:
    """Add a human approval to the workflow: `ok = approve("editor", roles=["editor"],
    timeout=days(1))`. It does not occupy a worker while it waits.

    `name` is the node's name. Users with one of the `roles` may decide; without roles, anyone who
    may start the workflow can. The user who started the workflow is excluded unless
    `starter_may_decide` is true.

    The node needs `quorum` approvals, and a single rejection rejects it. `on_timeout` is the
    outcome after `timeout` milliseconds. `answer` is the type of any data that approvers submit
    with their decision.
    """
    options: dict[str, Any] = {
        "question": question,
        "roles": [roles] if isinstance(roles, str) else [*roles],
        "quorum": quorum,
        "starter_may_decide": starter_may_decide,
    }
    if timeout is not None:
        options |= {"timeout_ms": to_ms(timeout), "on_timeout": on_timeout}
    elif on_timeout != "fail":
        current().warn(f"{name!r} has on_timeout but no timeout, so it waits forever: add timeout=")
    if answer is not None:
        options["answer_schema"] = TypeAdapter(answer).json_schema()
    kind = ValueType(Any if answer is None else answer)
    return _added(Approval(current().free_name(name), {"approve": options}, kind))


@workflow_only("ctx.wait(signal)")
def wait_for(
    *signals: str,
    all: bool = False,  # noqa: A002 - it is called so everywhere
    timeout: Duration | None = None,
    on_timeout: Literal["fail", "go_on"] = "fail",
) -> Node[Any]:
    """Add a node that waits for the first of `signals`, or for all of them with `all=True`. Send
    signals with `handle.signal`. The node's result is the signal's value, and its facts are
    `signal` and `timed_out`."""
    options: dict[str, Any] = {"signals": [*signals], "all": all}
    if timeout is not None:
        options |= {"timeout_ms": to_ms(timeout), "on_timeout": on_timeout}
    name = f"wait_for_{signals[0]}" if signals else "wait_for"
    if timeout is None and on_timeout != "fail":
        current().warn(f"{name!r} has on_timeout but no timeout, so it waits forever: add timeout=")
    return _added(Node(current().free_name(name), {"wait": options}))


@workflow_only("ctx.sleep(duration)")
def delay(duration_ms: Duration) -> Node[None]:
    """Add a timer node: `remind.node().after(delay(days(3)))`. The duration can come from the run's
    data, as in `delay(order.wait)`."""
    return _added(Node(current().free_name("delay"), {"sleep_ms": to_ms(duration_ms)}))


N = TypeVar("N", bound=Node[Any])


def _added(node: N) -> N:
    return current().add(node)


def task_node(
    name: str,
    signature: TaskSignature,
    options: Mapping[str, Any],
    args: Sequence[Any],
    kwargs: Mapping[str, Any],
) -> Node[Any]:
    """Add a task with these arguments, some of which may be known only when the workflow runs."""
    draft = current()
    try:
        given = signature.given(args, kwargs)
    except TypeError as error:
        raise TypeError(f"{name}: {error}") from None
    does = node_options(name, signature, options, given)
    for option, remedy in _IGNORED.items():
        if options.get(option):
            text = f"{option} of {name!r} has no effect in a workflow: {remedy}"
            if option == "not_before_unix_ms":  # the others may be meant for direct submits
                draft.mistakes.append(Problem(text))
            else:
                draft.warn(text)
    if draft.budget:
        does["limits"] = {draft.budget: 1, **does.get("limits", {})}
    node: Node[Any] = Node(draft.free_name(name), does, signature.result_type)
    give_input(node, signature, args, kwargs)
    node.input_is_default()
    draft.rates |= rates_of(options)
    return draft.add(node)


def node_options(
    name: str, signature: TaskSignature, options: Mapping[str, Any], given: Mapping[str, Any]
) -> dict[str, Any]:
    """Return the options of a task function as a node has them in a file."""
    try:
        known, computed = split_computed(options, given, signature.annotation)
        spec = spec_of(known, b"", given)
    except (TypeError, KeyError) as error:
        if any(_is_open(one) for one in given.values()):
            raise TypeError(
                f"{name}: this key is not known before the workflow runs: name a field with"
                f' key("argument.field"), or give one with {name}.options(concurrency_key=...),'
                " fairness_key or affinity_key"
            ) from None
        raise TypeError(f"{name}: {error}") from None
    found = task_data(spec_message(spec))
    for (*above, option), value in computed.items():
        (found["labels"] if above else found)[option] = value
    return {field: value for field, value in found.items() if field not in _NOT_OF_NODES}


def map_node(
    name: str,
    signature: TaskSignature,
    options: Mapping[str, Any],
    args: Sequence[Any],
    kwargs: Mapping[str, Any],
) -> Node[Any]:
    """Add a task for each item, which is the first argument."""
    rules = {rule: kwargs[rule] for rule in _RULES if rule in kwargs}
    if "finish_all" in signature.names:  # the function's own parameter keeps its name
        rules.pop("finish_all", None)
    others = {name: value for name, value in kwargs.items() if name not in rules}
    refuse_shadowing(name, signature, "map", args, rules)
    args, others = with_lists(name, signature, args, others, batched=rules.get("batch", 1) != 1)
    node = task_node(name, signature, options, args, others)
    node.result_type = signature.type_of_results
    return node.map(args[0], **rules)


def give_input(
    node: Node[Any], signature: TaskSignature, args: Sequence[Any], kwargs: Mapping[str, Any]
) -> None:
    """Say what a node works on."""
    known = [one for one in (*args, *kwargs.values()) if not _is_open(one)]
    for value in known:
        _refuse_inside(value)
    if len(known) == len(args) + len(kwargs):
        if signature.names:
            payload = signature.payload(signature.given(args, kwargs))
            node.args(payload if signature.takes_bytes else json.loads(payload or b"null"))
            if len(signature.names) > 1:
                node._by_name = partial(_arguments_by_name, signature, args, kwargs)
        return
    names = signature.names_of(args, kwargs)
    values = [one if _is_open(one) else signature.as_json(name, one) for name, one in names.items()]
    has_list = any(isinstance(one, list | tuple) and _is_open(one) for one in values)
    is_whole = any(isinstance(one, Input) and path_of(one) == "*" for one in values)
    if kwargs or (has_list and len(values) > 1) or (is_whole and len(signature.names) > 1):
        node.input(**dict(zip(names, values, strict=True)))
    else:
        node.input(*values)
    if signature.names[0] not in names:
        node._by_name = partial(_arguments_by_name, signature, args, kwargs)


def _arguments_by_name(
    signature: TaskSignature, args: Sequence[Any], kwargs: Mapping[str, Any]
) -> Mapping[str, Any]:
    """Return the arguments of a call with their names, the first parameter first, and defaults."""
    given = signature.given(args, kwargs)
    return {
        name: one if _is_open(one) else signature.as_json(name, one) for name, one in given.items()
    }


def _is_open(value: object) -> bool:
    """Return whether a value, or one in the list that it is, is known only later."""
    parts = value if isinstance(value, list | tuple) else [value]
    return any(isinstance(one, Placeholder) for one in parts)


def _refuse_inside(value: object) -> None:
    """Raise TypeError if a value that is known has one in it that is not."""
    inside: Sequence[object] = ()
    if isinstance(value, Mapping):
        inside = [*value.values()]
    elif isinstance(value, list | tuple | set):
        inside = [*value]
    for one in inside:
        if isinstance(one, Placeholder):
            raise TypeError(
                f"{one.what} is nested inside another value, which is not supported: pass it as a "
                "separate argument"
            )
        _refuse_inside(one)


__all__ = ["Approval", "Input", "Items", "Node", "approve", "delay", "wait_for"]
