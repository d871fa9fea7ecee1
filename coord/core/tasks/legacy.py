"""Reads stored data: the commands for tasks in logs below feature level 14, with their trims, and
their hand-written digests below level 8.

A build that predates a field does not see it in a request. So below the field's level, a trim
removes it before anything looks at the command."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import partial
from struct import Struct
from typing import Any, Final
from zlib import crc32

from coord.core.base.digests import digest_of, mix_bytes, mix_plain, plain_digest
from coord.core.base.levels import (
    CHILDREN_LEVEL,
    CLEANUP_DELAY_LEVEL,
    DEBOUNCE_LEVEL,
    EXCLUSIVE_KEYS_LEVEL,
    LISTS_LEVEL,
    ORDERED_KEYS_LEVEL,
    PARKING_LEVEL,
    PLACEMENT_LEVEL,
    SCHEDULING_LEVEL,
    SUBMIT_ACKS_LEVEL,
    TRACE_LEVEL,
    TYPES_LEVEL,
    VERSIONS_LEVEL,
    WORKFLOW_LEVEL,
)
from coord.core.base.request import labels_of
from coord.core.domain import Trim
from coord.core.scheduling.legacy import needs_text
from coord.core.scheduling.needs import ORDERED
from coord.core.tasks.flows import Commit, CommittedItem, NodeRow
from coord.core.tasks.spec import OPTION_LEVELS, OnExhausted, TaskSpec

# ---- Digests


_pack_numbers: Final = Struct("<x12q").pack
_pack_retries: Final = Struct("<x3q").pack
_SAME_ORDER: Final = (0, None, (), 0)
_SAME_PLACEMENT: Final = (0, None)

CANCEL_DIGEST: Final = plain_digest("task_id", "reason")
RETRY_DIGEST: Final = plain_digest("task_id")
REDRIVE_DIGEST: Final = plain_digest("queue", "limit")
PAUSE_DIGEST: Final = plain_digest("queue", "paused")
DELETE_QUEUE_DIGEST: Final = plain_digest("queue", "force", "limit")
NAMESPACE_QUOTA_DIGEST: Final = plain_digest("namespace", "tasks", "bytes")


def spec_digest(spec: TaskSpec, legacy: bool = False) -> int:
    """Return the digest of one submitted task; with `legacy`, by the rule of levels 1 to 7."""
    return digest_of(spec, _spec if legacy else None)


def _held(crc: int, task_id: str, token: int) -> int:
    return crc32(f"{task_id} {token}".encode(), crc)


def _spec(crc: int, m: TaskSpec) -> int:
    queue, payload = m.queue.encode(), m.payload
    rest = _rest_of(m)
    crc = mix_bytes(crc32(queue, crc ^ len(queue)), payload)
    return crc32(rest, crc) if rest else crc


def _rest_of(m: TaskSpec) -> bytes:
    """Return all but queue and payload; empty if nothing differs from the defaults.

    No text in it has a zero byte."""
    rest = b""
    if m.idempotency_key or m.type or m.labels:
        texts = [m.idempotency_key, m.type]
        for label in labels_of(m.labels):
            texts += label
        rest = "\0".join(texts).encode()
    if (
        m.priority
        or m.delay_ms
        or m.not_before_unix_ms
        or m.max_attempts
        or m.backoff_initial_ms
        or m.backoff_max_ms
        or m.backoff_multiplier_permille
        or m.attempt_timeout_ms
        or m.progress_timeout_ms
        or m.total_timeout_ms
        or m.retention_ms
        or m.max_lost_leases
    ):
        rest += _pack_numbers(
            m.priority,
            m.delay_ms,
            m.not_before_unix_ms,
            m.max_attempts,
            m.backoff_initial_ms,
            m.backoff_max_ms,
            m.backoff_multiplier_permille,
            m.attempt_timeout_ms,
            m.progress_timeout_ms,
            m.total_timeout_ms,
            m.retention_ms,
            m.max_lost_leases,
        )
    if m.schedule_to_start_timeout_ms or m.retry_jitter_permille or m.on_exhausted:
        rest += _pack_retries(
            m.schedule_to_start_timeout_ms, m.retry_jitter_permille, m.on_exhausted
        )
    if m.needs is not None:
        rest += b"\0" + needs_text(m.needs).encode()
    if m.deadline_ms or m.weight or m.size:
        rest += b"\0" + ascii((m.deadline_ms, m.weight, m.size)).encode()
    return rest


def submit_digest(crc: int, m: Any) -> int:
    for spec in m.tasks:
        crc = _spec(crc, spec)
    if m.refuse_infeasible:
        crc = mix_plain(crc, ("refuse_infeasible",))
    return mix_plain(crc, ("gang",)) if m.gang else crc


def claim_digest(crc: int, _: Any) -> int:
    """Cover no field of a claim or a match."""
    return crc


def heartbeat_digest(crc: int, m: Any) -> int:
    for item in m.items:
        crc = _held(crc, item.task_id, item.fencing_token)
        if item.checkpoint is not None:
            crc = mix_bytes(crc, item.checkpoint)
        crc = mix_plain(crc, (item.checkpoint is not None, item.progress_permille))
    return crc


def complete_digest(node_row: NodeRow, crc: int, m: Any) -> int:
    for item in m.items:
        crc = mix_bytes(_held(crc, item.task_id, item.fencing_token), item.result)
        if item.charges is not None:
            crc = _amounts(crc, item.charges)
        if item.commit is not None:
            crc = _commit(crc, item.commit, node_row)
    return crc


def mix_items(crc: int, items: Iterable[CommittedItem]) -> int:
    """Mix the items for maps into a digest."""
    for payload, key, limits in items:
        crc = mix_bytes(crc, payload)
        if key or limits:
            crc = mix_plain(crc, (key, limits))
    return crc


def _commit(crc: int, m: Commit, node_row: NodeRow) -> int:
    crc = mix_items(crc, m.items)
    for name, value, signal_id in m.signals:
        crc = mix_bytes(mix_plain(crc, (name, signal_id)), value)
    children = tuple([node_row(node) for node in m.children])
    return mix_plain(crc, (m.facts, len(m.items), children, m.releases))


def _amounts(crc: int, charges: dict[str, int]) -> int:
    return mix_plain(crc, tuple(sorted(charges.items())))


def fail_digest(crc: int, m: Any) -> int:
    for item in m.items:
        crc = _held(crc, item.task_id, item.fencing_token)
        crc = mix_plain(crc, (item.error, item.retryable, item.retry_after_ms))
        if item.charges is not None:
            crc = _amounts(crc, item.charges)
        if item.fault:
            crc = mix_plain(crc, ("fault",))
        if item.error_class:
            crc = mix_plain(crc, ("class", item.error_class))
    return crc


def release_digest(crc: int, m: Any) -> int:
    for item in m.items:
        crc = mix_plain(_held(crc, item.task_id, item.fencing_token), (item.delay_ms, item.reason))
    return crc


def take_limit_digest(crc: int, m: Any) -> int:
    return mix_plain(_held(crc, m.task_id, m.fencing_token), (m.name, m.use, m.cost))


def return_limit_digest(crc: int, m: Any) -> int:
    return mix_plain(_held(crc, m.task_id, m.fencing_token), (m.name, m.use, m.result, m.charge))


def set_queue_digest(crc: int, m: Any) -> int:
    crc = mix_plain(crc, (m.queue, m.quota_tasks, m.quota_bytes, m.policy))
    if m.retries_per_minute is not None:
        crc = mix_plain(crc, ("retries", m.retries_per_minute))
    if m.weights is not None:
        crc = _amounts(crc, m.weights)
    order = (m.order, m.ageing_ms, m.speeds, m.fairness_charge)
    if order != _SAME_ORDER:
        crc = mix_plain(crc, order)
    placement = (m.placement, m.placement_seed)
    return crc if placement == _SAME_PLACEMENT else mix_plain(crc, placement)


# ---- Trims

ClearOptions = Callable[[TaskSpec], None]


def option_trims(take_out: Callable[[ClearOptions, Any], None]) -> list[Trim]:
    """Return the trims for all declared task options. `take_out` applies a function that clears
    some options to every task in a command."""
    levels = [*OPTION_LEVELS, (EXCLUSIVE_KEYS_LEVEL, clear_exclusive, True)]
    return [Trim(level, partial(take_out, clear), advisory) for level, clear, advisory in levels]


def clear_exclusive(spec: TaskSpec) -> None:
    """Let a task release its concurrency key whenever it is not running."""
    if spec.needs is not None and spec.needs.exclusive:
        needs = spec.needs._replace(exclusive=False)
        spec.needs = needs if any(needs) else None


def _without_options(clear: ClearOptions, command: Any) -> None:
    for spec in command.tasks:
        clear(spec)


def _without_debounce(command: Any) -> None:
    if command.task is not None:
        command.task = replace(command.task, debounce_ms=0, debounce_max_wait_ms=0)


DEBOUNCE_TRIM: Final = Trim(DEBOUNCE_LEVEL, _without_debounce, optional=True)
"""For schedules and agents, which store the options of a task but never debounce it."""


def _without_cleanup_delay(command: Any) -> None:
    if command.task is not None:
        command.task = replace(command.task, clean_up_after_ms=0)


def _without_exclusive_key(command: Any) -> None:
    command.task = cleared(clear_exclusive, command.task)


STORED_TASK_TRIMS: Final = (
    DEBOUNCE_TRIM,
    Trim(CLEANUP_DELAY_LEVEL, _without_cleanup_delay),
    Trim(EXCLUSIVE_KEYS_LEVEL, _without_exclusive_key, optional=True),
)


def _without_refusing(command: Any) -> None:
    command.refuse_infeasible = False


def _without_gangs_and_affinity(command: Any) -> None:
    command.gang = False
    for spec in command.tasks:
        if spec.needs is not None and spec.needs.affinity_key:
            needs = spec.needs._replace(affinity_key="", affinity_wait_ms=0)
            spec.needs = needs if any(needs) else None


def _without_asking(command: Any) -> None:
    for spec in command.tasks:
        if spec.on_exhausted == OnExhausted.ASK:
            spec.on_exhausted = int(OnExhausted.DEAD)


def _without_parent(command: Any) -> None:
    command.parent = None


def _without_order(command: Any) -> None:
    for spec in command.tasks:
        if spec.needs is not None:
            spec.needs = _unordered(spec).needs


def _without_version(command: Any) -> None:
    command.version = ""


def _without_traces(command: Any) -> None:
    command.traces = ()


def _without_readings(command: Any) -> None:
    command.readings = ()


def _without_acks(command: Any) -> None:
    command.acks = ()


SUBMIT_TRIMS: Final = (
    *option_trims(_without_options),
    Trim(SCHEDULING_LEVEL, _without_refusing),
    Trim(PLACEMENT_LEVEL, _without_gangs_and_affinity),
    Trim(WORKFLOW_LEVEL, _without_asking),
    Trim(CHILDREN_LEVEL, _without_parent),
    Trim(ORDERED_KEYS_LEVEL, _without_order),
    Trim(VERSIONS_LEVEL, _without_version),
    Trim(TRACE_LEVEL, _without_traces, optional=True),
    Trim(SUBMIT_ACKS_LEVEL, _without_acks),
    Trim(TYPES_LEVEL, _without_readings, optional=True),
)


def _without_charges(command: Any) -> None:
    for item in command.items:
        item.charges = None


def _without_commits(command: Any) -> None:
    for item in command.items:
        item.commit = None


def _without_keys_of_added_nodes(command: Any) -> None:
    for item in command.items:
        if item.commit is not None and item.commit.children:
            item.commit = replace(item.commit, children=nodes_without_keys(item.commit.children))


def _without_options_of_added_nodes(clear: ClearOptions, command: Any) -> None:
    for item in command.items:
        if item.commit is not None and item.commit.children:
            children = nodes_without_options(clear, item.commit.children)
            item.commit = replace(item.commit, children=children)


def _commits_without_lists_and_floats(command: Any) -> None:
    for item in command.items:
        if item.commit is not None:
            facts, nodes = item.commit.facts, item.commit.children
            item.commit = replace(
                item.commit, facts=without_floats(facts), children=without_lists_and_floats(nodes)
            )


COMPLETE_TRIMS: Final = (
    Trim(SCHEDULING_LEVEL, _without_charges),
    Trim(WORKFLOW_LEVEL, _without_commits),
    Trim(ORDERED_KEYS_LEVEL, _without_keys_of_added_nodes),
    *option_trims(_without_options_of_added_nodes),
    Trim(LISTS_LEVEL, _commits_without_lists_and_floats),
)


def _without_charges_and_classes(command: Any) -> None:
    for item in command.items:
        item.charges = None
        item.fault = False
        item.error_class = 0


def _without_rejections(command: Any) -> None:
    for item in command.items:
        item.rejected_by = ""


def _without_scheduling_settings(command: Any) -> None:
    command.weights = None
    command.retries_per_minute = None
    command.order = command.fairness_charge = 0
    command.ageing_ms = None
    command.speeds = ()


def _without_placement(command: Any) -> None:
    command.placement = 0
    command.placement_seed = None


FAIL_TRIMS: Final = (Trim(SCHEDULING_LEVEL, _without_charges_and_classes),)
RELEASE_TRIMS: Final = (Trim(PARKING_LEVEL, _without_rejections),)
SET_QUEUE_TRIMS: Final = (
    Trim(SCHEDULING_LEVEL, _without_scheduling_settings),
    Trim(PLACEMENT_LEVEL, _without_placement),
)


def cleared(clear: ClearOptions, work: Any) -> Any:
    """Return the work of a node without some task options. It is a copy, so that the registry can
    see whether the trim has changed the command."""
    if isinstance(work, TaskSpec):
        copy = replace(work)
        clear(copy)
        return copy
    return work


def nodes_without_options(clear: ClearOptions, nodes: Iterable[Any]) -> tuple[Any, ...]:
    """Return these workflow nodes without some task options."""
    return tuple(
        [
            one._replace(does=cleared(clear, one.does), compensate=cleared(clear, one.compensate))
            for one in nodes
        ]
    )


def _unordered(work: Any) -> Any:
    """Return the work of a node, or a task, without an ordered key."""
    needs = work.needs if isinstance(work, TaskSpec) else None
    if needs is None or needs.concurrency_strategy not in ORDERED:
        return work
    return replace(work, needs=needs._replace(concurrency_strategy=0))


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
