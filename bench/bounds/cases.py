"""Every request at its documented maximum.

The answer to each of these requests is a success. The limits are those of `coord.core.base.limits`.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from bench.bounds import identity, workflows
from bench.bounds.world import HOUR_MS, World, key
from coord.core.base.limits import LIMITS
from coord.node.codec.auth import AuthKind
from coord.node.codec.kv import KvKind
from coord.node.codec.row import Kind
from coord.node.codec.tasks.commands import TaskKind
from coord.node.codec.tasks.journal import JournalKind
from coord.node.codec.workflows.commands import WorkflowKind
from coord.pb import etcd_rpc_pb2 as pb
from coord.pb import journal_pb2, task_pb2

ITEMS = LIMITS.max_batch_items
OPS = LIMITS.max_txn_ops
NESTED = OPS // 5  # each of them counts as one operation plus two in each branch
PAST = LIMITS.max_txn_rows // 16
WRITES = LIMITS.max_txn_rows // LIMITS.row_weight_written


@dataclass(frozen=True, slots=True)
class Case:
    """One request. `make` prepares the world for repetition `n` and returns the request."""

    name: str
    kind: Kind
    make: Callable[[World, int], Any]


def _submit_plain(world: World, n: int) -> Any:
    return task_pb2.SubmitRequest(
        tasks=[task_pb2.TaskSpec(queue="plain", payload=b"p" * 100) for _ in range(ITEMS)]
    )


def _submit_labelled(world: World, n: int) -> Any:
    """Return a batch whose tasks set all numeric options, with as many labels as a batch may
    have."""
    request = _submit_full(n)
    for number, spec in enumerate(request.tasks):
        spec.labels[f"label{number}"] = "v" * 100
    return request


def _submit_keyed(world: World, n: int) -> Any:
    """Return a batch whose tasks set all numeric options, with as many idempotency keys as a batch
    may have."""
    request = _submit_full(n)
    for number, spec in enumerate(request.tasks):
        spec.idempotency_key = f"{n}-{number}-".ljust(250, "k")
    return request


def _submit_full(n: int) -> Any:
    return task_pb2.SubmitRequest(
        tasks=[
            task_pb2.TaskSpec(
                queue=f"full{number % 50}",
                payload=b"p" * 100,
                type=f"type{number % 9}",
                priority=number % 7,
                delay_ms=HOUR_MS,
                max_attempts=7,
                backoff_initial_ms=10 + number,
                attempt_timeout_ms=HOUR_MS,
                total_timeout_ms=HOUR_MS,
                retention_ms=60_000,
            )
            for number in range(min(ITEMS, LIMITS.max_batch_labels))
        ]
    )


def _submit_labels(world: World, n: int) -> Any:
    each = LIMITS.max_labels
    return task_pb2.SubmitRequest(
        tasks=[
            task_pb2.TaskSpec(
                queue="labels",
                labels={
                    f"{n}-{number}-{label}".ljust(250, "k"): "v" * 256 for label in range(each)
                },
            )
            for number in range(LIMITS.max_batch_labels // each)
        ]
    )


def _submit_bytes(world: World, n: int) -> Any:
    payload = bytes(LIMITS.max_payload_bytes)
    return task_pb2.SubmitRequest(
        tasks=[task_pb2.TaskSpec(queue="bytes", payload=payload) for _ in range(7)]
    )


def _claim(world: World, n: int) -> Any:
    queue = f"claim{n}"
    tasks = [task_pb2.TaskSpec(queue=queue, payload=b"p" * 100) for _ in range(ITEMS)]
    world.run(TaskKind.SUBMIT_TASKS, task_pb2.SubmitRequest(tasks=tasks))
    return task_pb2.ClaimRequest(queues=[queue], max_tasks=ITEMS, lease_ttl_ms=HOUR_MS)


def _heartbeat(world: World, n: int) -> Any:
    return task_pb2.HeartbeatRequest(
        items=[
            task_pb2.HeartbeatItem(
                task_id=task_id, fencing_token=token, checkpoint=b"c" * 1_000, progress_permille=5
            )
            for task_id, token in world.claimed(ITEMS)
        ]
    )


def _complete(world: World, n: int) -> Any:
    return task_pb2.CompleteRequest(
        items=[
            task_pb2.CompleteItem(task_id=task_id, fencing_token=token, result=b"r" * 1_000)
            for task_id, token in world.claimed(ITEMS)
        ]
    )


def _fail(world: World, n: int) -> Any:
    return task_pb2.FailRequest(
        items=[
            task_pb2.FailItem(
                task_id=task_id, fencing_token=token, error="e" * 1_000, retryable=True
            )
            for task_id, token in world.claimed(ITEMS)
        ]
    )


def _release(world: World, n: int) -> Any:
    return task_pb2.ReleaseRequest(
        items=[
            task_pb2.ReleaseItem(task_id=task_id, fencing_token=token)
            for task_id, token in world.claimed(ITEMS)
        ]
    )


def _steps(world: World, n: int) -> Any:
    """Return steps of as many tasks, whose keys are as long as they may be."""
    return _entries(world.claimed(ITEMS), journal_pb2.JOURNAL_STATE_STEP, b"o" * 1_000)


def _effects(world: World, n: int) -> Any:
    """Return the ends of effects of as many tasks."""
    held = world.claimed(ITEMS)
    begun = _entries(held, journal_pb2.JOURNAL_STATE_EFFECT_BEGUN)
    world.run(JournalKind.WRITE_JOURNAL, begun)
    return _entries(held, journal_pb2.JOURNAL_STATE_EFFECT_DONE, b"o" * 1_000)


def _entries(held: list[tuple[str, int]], state: Any, outcome: bytes = b"") -> Any:
    key = "k" * LIMITS.max_journal_key_bytes
    return journal_pb2.WriteJournalRequest(
        items=[
            journal_pb2.JournalItem(
                task_id=task_id, fencing_token=token, state=state, key=key, outcome=outcome
            )
            for task_id, token in held
        ]
    )


def _redrive(world: World, n: int) -> Any:
    queue = f"dead{n}"
    for _ in range(LIMITS.max_list_items // ITEMS):
        failed = [
            task_pb2.FailItem(task_id=task_id, fencing_token=token, retryable=False)
            for task_id, token in world.claimed(ITEMS, queue)
        ]
        world.run(TaskKind.FAIL_TASKS, task_pb2.FailRequest(items=failed))
    return task_pb2.RedriveRequest(queue=queue, limit=LIMITS.max_list_items)


def _put(world: World, n: int) -> Any:
    return pb.PutRequest(key=b"big", value=bytes(LIMITS.max_value_bytes), prev_kv=True)


def _delete(world: World, n: int) -> Any:
    first = n * WRITES
    return pb.DeleteRangeRequest(key=key(first), range_end=key(first + WRITES), prev_kv=True)


def _compares(world: World) -> list[pb.Compare]:
    return [
        pb.Compare(key=key(number), target=pb.Compare.MOD, result=pb.Compare.GREATER)
        for number in range(OPS)
    ]


def _txn_puts(world: World, n: int) -> Any:
    puts = [
        pb.RequestOp(request_put=pb.PutRequest(key=b"txn/%d/%d" % (n, number), value=b"v" * 100))
        for number in range(OPS)
    ]
    return pb.TxnRequest(compare=_compares(world), success=puts, failure=puts)


def _txn_over(world: World, n: int) -> Any:
    """Return a transaction that overwrites existing keys and returns their old values."""
    puts = [
        pb.RequestOp(request_put=pb.PutRequest(key=key(number * 7), value=b"n" * 100, prev_kv=True))
        for number in range(OPS)
    ]
    return pb.TxnRequest(compare=_compares(world), success=puts, failure=puts)


def _txn_ranges(world: World, n: int) -> Any:
    """Return a transaction with small ranges of the past, sorted by value, which cost most for each
    row.

    Each range reads the keys and their history.
    """
    revision = world.machine.state.kv.compacted + 1
    ranges = [_range(number * 5, 3, sort_target=pb.RangeRequest.VALUE) for number in range(PAST)]
    for one in ranges:
        one.request_range.revision = revision
        one.request_range.limit = 1
    return pb.TxnRequest(success=ranges, failure=ranges)


def _txn_range(world: World, n: int) -> Any:
    rows = LIMITS.max_txn_rows
    return pb.TxnRequest(success=[_range(0, rows, sort_target=pb.RangeRequest.VALUE)])


def _txn_compare(world: World, n: int) -> Any:
    low, high = key(WRITES * 20), key(WRITES * 20 + LIMITS.max_txn_rows - 1)
    compare = pb.Compare(
        key=low, range_end=high, target=pb.Compare.VALUE, result=pb.Compare.NOT_EQUAL, value=b"z"
    )
    return pb.TxnRequest(compare=[compare], success=[_range(0, 1)])


def _txn_nested(world: World, n: int) -> Any:
    """Return a transaction with many small transactions, each with a put and a delete in both
    branches."""
    ops = []
    for number in range(NESTED):
        name = b"nest/%d/%d" % (n, number)
        branch = [
            pb.RequestOp(request_put=pb.PutRequest(key=name, value=b"v")),
            pb.RequestOp(request_delete_range=pb.DeleteRangeRequest(key=name + b"/x")),
        ]
        ops.append(pb.RequestOp(request_txn=pb.TxnRequest(success=branch, failure=branch)))
    return pb.TxnRequest(success=ops, failure=ops)


def _range(first: int, rows: int, **fields: Any) -> pb.RequestOp:
    request = pb.RangeRequest(key=key(first), range_end=key(first + rows), **fields)
    return pb.RequestOp(request_range=request)


CASES = (
    Case(f"submit {ITEMS:,} tasks", TaskKind.SUBMIT_TASKS, _submit_plain),
    Case(
        f"submit {min(ITEMS, LIMITS.max_batch_labels):,} tasks, all numbers and a label each",
        TaskKind.SUBMIT_TASKS,
        _submit_labelled,
    ),
    Case(
        f"submit {min(ITEMS, LIMITS.max_batch_labels):,} tasks, all numbers and a key each",
        TaskKind.SUBMIT_TASKS,
        _submit_keyed,
    ),
    Case(f"submit {LIMITS.max_batch_labels:,} long labels", TaskKind.SUBMIT_TASKS, _submit_labels),
    Case("submit 7 MiB of payloads", TaskKind.SUBMIT_TASKS, _submit_bytes),
    Case(f"claim {ITEMS:,} tasks", TaskKind.CLAIM_TASKS, _claim),
    Case(f"heartbeat {ITEMS:,} tasks with checkpoints", TaskKind.HEARTBEAT_TASKS, _heartbeat),
    Case(f"complete {ITEMS:,} tasks", TaskKind.COMPLETE_TASKS, _complete),
    Case(f"fail {ITEMS:,} tasks", TaskKind.FAIL_TASKS, _fail),
    Case(f"release {ITEMS:,} tasks", TaskKind.RELEASE_TASKS, _release),
    Case(f"record {ITEMS:,} steps", JournalKind.WRITE_JOURNAL, _steps),
    Case(f"end {ITEMS:,} effects", JournalKind.WRITE_JOURNAL, _effects),
    Case(f"redrive {LIMITS.max_list_items:,} tasks", TaskKind.REDRIVE_QUEUE, _redrive),
    Case("put the largest value", KvKind.KV_PUT, _put),
    Case(f"delete {WRITES:,} keys", KvKind.KV_DELETE, _delete),
    Case(f"transaction: {OPS} comparisons, {OPS} puts", KvKind.KV_TXN, _txn_puts),
    Case(f"transaction: {OPS} comparisons, {OPS} puts over old values", KvKind.KV_TXN, _txn_over),
    Case(f"transaction: {PAST} sorted ranges of the past", KvKind.KV_TXN, _txn_ranges),
    Case(f"transaction: {LIMITS.max_txn_rows:,} keys sorted by value", KvKind.KV_TXN, _txn_range),
    Case(
        f"transaction: a comparison of {LIMITS.max_txn_rows - 1:,} keys",
        KvKind.KV_TXN,
        _txn_compare,
    ),
    Case(f"transaction: {NESTED} nested", KvKind.KV_TXN, _txn_nested),
    Case(
        f"delete a user with {LIMITS.max_tokens_per_user:,} tokens",
        AuthKind.DELETE_USER,
        identity.delete_user,
    ),
    Case(
        f"define a role with {LIMITS.max_rules_per_role} rules",
        AuthKind.PUT_ROLE,
        identity.put_role,
    ),
    Case(
        f"add {LIMITS.max_audit_notes} records to the audit log",
        AuthKind.RECORD_AUDIT,
        identity.record_audit,
    ),
    Case(
        f"define a workflow of {LIMITS.max_workflow_nodes:,} nodes with "
        f"{LIMITS.max_workflow_edges:,} edges",
        WorkflowKind.PUT_DEFINITION,
        workflows.put_definition,
    ),
    Case(
        f"start a workflow of {LIMITS.max_workflow_nodes:,} nodes that open at once",
        WorkflowKind.START_WORKFLOW,
        workflows.start,
    ),
    Case(
        f"commit {LIMITS.max_map_items:,} items for a map",
        TaskKind.COMPLETE_TASKS,
        workflows.commit_items,
    ),
    Case(
        f"commit {LIMITS.max_added_nodes:,} further nodes",
        TaskKind.COMPLETE_TASKS,
        workflows.add_nodes,
    ),
    Case(
        f"complete {ITEMS:,} tasks, each of which opens the next node",
        TaskKind.COMPLETE_TASKS,
        workflows.complete_steps,
    ),
    Case(
        f"complete {ITEMS:,} tasks, each of which ends a workflow",
        TaskKind.COMPLETE_TASKS,
        workflows.end_workflows,
    ),
    Case(
        f"cancel a workflow with {LIMITS.max_map_items:,} ready tasks",
        WorkflowKind.CONTROL_WORKFLOW,
        workflows.cancel,
    ),
    Case(
        f"pause a workflow with {LIMITS.max_map_items:,} ready tasks",
        WorkflowKind.CONTROL_WORKFLOW,
        workflows.pause,
    ),
)
