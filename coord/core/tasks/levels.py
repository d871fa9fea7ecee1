"""Fields of the commands about tasks that came with a feature level.

Builds without them do not see them in a request. So below that level they are taken out before
anything looks at the command."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Any, Final

from coord.core.domain import Trim
from coord.core.scheduling.needs import ORDERED
from coord.core.scheduling.versions import VERSIONS_LEVEL
from coord.core.tasks.commands import CompleteTasks, FailTasks, ReleaseTasks, SetQueue, SubmitTasks
from coord.core.tasks.family import CHILDREN_LEVEL
from coord.core.tasks.spec import OnExhausted, TaskSpec

SCHEDULING_LEVEL: Final = 3
PLACEMENT_LEVEL: Final = 4
WORKFLOW_LEVEL: Final = 6
CHARGES_LEVEL: Final = 8
PAYLOAD_FORM_LEVEL: Final = 8
KEYS_LEVEL: Final = 8  # ordered keys, computed options, and keys of workflows
PARKING_LEVEL: Final = 8
LISTS_LEVEL: Final = 8  # maps over several lists or over JSON, and facts that are floats
CALLER_FIRST_LEVEL: Final = 8  # from here on, a match checks a claim's caller before its session


def _submit(command: SubmitTasks) -> None:
    command.refuse_infeasible = False
    for spec in command.tasks:
        spec.needs = None
        spec.schedule_to_start_timeout_ms = 0
        spec.retry_jitter_permille = 0
        spec.on_exhausted = 0
        spec.deadline_ms = spec.weight = spec.size = 0


def _complete(command: CompleteTasks) -> None:
    for item in command.items:
        item.charges = None


def _fail(command: FailTasks) -> None:
    for item in command.items:
        item.charges = None
        item.fault = False
        item.error_class = 0


def _set_queue(command: SetQueue) -> None:
    command.weights = None
    command.retries_per_minute = None
    command.order = command.fairness_charge = 0
    command.ageing_ms = None
    command.speeds = ()


def _place_tasks(command: SubmitTasks) -> None:
    command.gang = False
    for spec in command.tasks:
        if spec.needs is not None and spec.needs.affinity_key:
            needs = spec.needs._replace(affinity_key="", affinity_wait_ms=0)
            spec.needs = needs if any(needs) else None


def _place_between_workers(command: SetQueue) -> None:
    command.placement = 0
    command.placement_seed = None


def _without_commits(command: CompleteTasks) -> None:
    for item in command.items:
        item.commit = None


def _without_asking(command: SubmitTasks) -> None:
    for spec in command.tasks:
        if spec.on_exhausted == OnExhausted.ASK:
            spec.on_exhausted = int(OnExhausted.DEAD)


def _without_forms(command: SubmitTasks) -> None:
    for spec in command.tasks:
        spec.payload_form = 0


def drop_payload_forms(nodes: Iterable[Any]) -> None:
    """Clear the payload form in the tasks of these workflow nodes."""
    for node in nodes:
        for spec in (node.does, node.compensate):
            if isinstance(spec, TaskSpec):
                spec.payload_form = 0


def _without_forms_of_added_nodes(command: CompleteTasks) -> None:
    for item in command.items:
        if item.commit is not None:
            drop_payload_forms(item.commit.children)


def _unordered(work: Any) -> Any:
    """Return the work of a node, or a task, without an ordered key."""
    needs = work.needs if isinstance(work, TaskSpec) else None
    if needs is None or needs.concurrency_strategy not in ORDERED:
        return work
    return replace(work, needs=needs._replace(concurrency_strategy=0))


def _without_order(command: SubmitTasks) -> None:
    for spec in command.tasks:
        if spec.needs is not None:
            spec.needs = _unordered(spec).needs


def nodes_without_keys(nodes: Iterable[Any]) -> tuple[Any, ...]:
    """Return these workflow nodes without ordered keys and computed options."""
    return tuple(
        [
            one._replace(
                does=_unordered(one.does), compensate=_unordered(one.compensate), computed=()
            )
            for one in nodes
        ]
    )


def without_floats(facts: tuple[tuple[str, Any], ...]) -> tuple[tuple[str, Any], ...]:
    """Return the facts that are not floats."""
    return tuple([fact for fact in facts if not isinstance(fact[1], float)])


def without_lists_and_floats(nodes: tuple[Any, ...]) -> tuple[Any, ...]:
    """Return workflow nodes without the `lists` of maps, and with 0 for floats in conditions."""

    def plain(condition: Any) -> Any:
        value = 0 if isinstance(condition.value, float) else condition.value
        return condition._replace(of=tuple([plain(one) for one in condition.of]), value=value)

    return tuple(
        [
            node._replace(
                when=node.when and plain(node.when),
                loop=node.loop and node.loop._replace(until=plain(node.loop.until)),
                map=node.map and node.map._replace(lists=()),
            )
            for node in nodes
        ]
    )


def _without_keys_of_added_nodes(command: CompleteTasks) -> None:
    for item in command.items:
        if item.commit is not None and item.commit.children:
            item.commit = replace(item.commit, children=nodes_without_keys(item.commit.children))


def _commits_without_lists_and_floats(command: CompleteTasks) -> None:
    for item in command.items:
        if item.commit is not None:
            facts, nodes = item.commit.facts, item.commit.children
            item.commit = replace(
                item.commit, facts=without_floats(facts), children=without_lists_and_floats(nodes)
            )


def _without_parent(command: SubmitTasks) -> None:
    command.parent = None


def _without_version(command: SubmitTasks) -> None:
    command.version = ""


def _without_rejections(command: ReleaseTasks) -> None:
    for item in command.items:
        item.rejected_by = ""


TRIMS: Final = {
    ReleaseTasks: (Trim(PARKING_LEVEL, _without_rejections),),
    SubmitTasks: (
        Trim(SCHEDULING_LEVEL, _submit),
        Trim(PLACEMENT_LEVEL, _place_tasks),
        Trim(WORKFLOW_LEVEL, _without_asking),
        Trim(CHILDREN_LEVEL, _without_parent),
        Trim(KEYS_LEVEL, _without_order),
        Trim(VERSIONS_LEVEL, _without_version),
        Trim(PAYLOAD_FORM_LEVEL, _without_forms, optional=True),
    ),
    CompleteTasks: (
        Trim(SCHEDULING_LEVEL, _complete),
        Trim(WORKFLOW_LEVEL, _without_commits),
        Trim(KEYS_LEVEL, _without_keys_of_added_nodes),
        Trim(PAYLOAD_FORM_LEVEL, _without_forms_of_added_nodes, optional=True),
        Trim(LISTS_LEVEL, _commits_without_lists_and_floats),
    ),
    FailTasks: (Trim(SCHEDULING_LEVEL, _fail),),
    SetQueue: (
        Trim(SCHEDULING_LEVEL, _set_queue),
        Trim(PLACEMENT_LEVEL, _place_between_workers),
    ),
}
