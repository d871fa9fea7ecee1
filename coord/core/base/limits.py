"""Limits on all external input.

They are checked before a command is logged, and again when it is applied.
"""

from __future__ import annotations

from coord.common.records import dataclass


@dataclass(frozen=True, slots=True)
class Limits:
    """Sizes are in bytes and times in milliseconds; the others are counts.

    Every node of a cluster must use the same values, so they are constants and not settings."""

    max_name_bytes: int = 256
    max_key_bytes: int = 4_096
    max_value_bytes: int = 1_048_576
    max_payload_bytes: int = 1_048_576
    min_referenced_bytes: int = 1_024  # a value of this size is kept on disk
    max_error_bytes: int = 16_384
    max_batch_items: int = 1_000
    max_batch_labels: int = 1_000  # and idempotency keys, across one submission
    max_claim_bytes: int = 4_194_304  # payloads and checkpoints of one claim
    max_txn_ops: int = 512
    # The work of one key-value request, in rows: a key that is read counts 1, a key that is written
    # counts `row_weight_written`. Values count if they are compared, sorted or returned.
    max_txn_rows: int = 2_400
    row_weight_written: int = 3
    max_reply_bytes: int = 2_097_152  # of the reply to a write, which is kept
    max_labels: int = 32
    max_queues_per_call: int = 64
    # ---- scheduling
    max_limits: int = 100_000  # named ones
    max_budget_overrides: int = 10_000  # keys of one limit that have their own budget
    max_limits_per_task: int = 8
    max_limit_uses: int = 64  # limits that a running task acquires itself and holds concurrently
    max_terms: int = 16  # a task's conditions on worker labels
    max_term_values: int = 64
    max_resources: int = 32  # resource names per task or worker
    max_worker_types: int = 1_000
    max_weights: int = 1_000  # per request
    max_classes_per_queue: int = 1_000  # distinct types and requirements of unfinished tasks
    # ---- declared task types
    max_declaration_bytes: int = 1_048_576  # the task types that a worker declares in one queue
    max_declarations_per_queue: int = 128  # workers with equal task types share one
    max_declarations: int = 10_000  # of all queues
    max_declared_bytes: int = 67_108_864  # all declarations together
    idle_declaration_ms: int = 604_800_000  # without workers, before it may be evicted
    # ---- placement between workers
    max_gang_tasks: int = 128
    max_matched_claims: int = 128  # claims answered by one match
    max_matched_bytes: int = 2_621_440  # in the response to each matched claim
    # ---- journals
    max_journal_entries: int = 10_000  # per task
    max_journal_bytes: int = 16_777_216  # per task; effect outcomes may use the same amount again
    max_journal_plain_bytes: int = 1_073_741_824  # with its values on disk, which a replay loads
    max_journal_key_bytes: int = 1_024
    max_step_input_bytes: int = 524_288  # compressed; a larger input is not recorded
    max_journal_input_bytes: int = 16_777_216  # per task; further inputs are not recorded
    max_unread_signals: int = 1_000  # per task
    max_waited_signals: int = 16  # signal names per wait
    # ---- identity
    max_users: int = 10_000
    max_bindings_per_user: int = 32
    max_roles: int = 1_000  # excluding built-in roles
    max_rules_per_role: int = 64
    max_tokens: int = 100_000
    max_tokens_per_user: int = 1_000  # excluding task tokens
    max_roles_per_token: int = 16
    max_revocations: int = 10_000
    max_password_hash_bytes: int = 512
    max_note_bytes: int = 1_024  # per token
    max_namespace_quotas: int = 10_000
    max_audit_records: int = 50_000
    max_audit_age_ms: int = 90 * 86_400_000
    max_audit_notes: int = 100  # per request
    # ---- workflows
    max_definitions: int = 100_000
    max_definition_bytes: int = 1_048_576
    max_workflow_nodes: int = 1_000  # per definition
    max_workflow_edges: int = 4_000  # per definition
    max_conditions: int = 32  # per node, nested at most `max_condition_depth` deep
    max_condition_depth: int = 4
    max_workflows: int = 1_000_000
    max_facts: int = 32  # per commit; also attributes per workflow
    max_fact_bytes: int = 1_024
    max_map_items: int = 10_000  # per commit
    max_commit_bytes: int = 4_194_304  # all items of a commit
    max_added_nodes: int = 100  # per commit
    max_commit_signals: int = 100
    max_commit_releases: int = 32
    max_workflow_signals: int = 10_000  # per workflow, including consumed signals
    max_workflow_events: int = 10_000  # per workflow
    max_workflow_steps: int = 200  # evaluation steps per batch
    max_decisions: int = 100  # quorum of an approval
    max_schedules: int = 500_000
    max_schedule_payload_bytes: int = 65_536  # the task payload or workflow input of a schedule
    max_board_keys: int = 10_000  # per board, because a fork copies them in one entry
    max_board_watches: int = 1_000  # that one task waits for concurrently
    upload_ttl_ms: int = 600_000  # after the latest chunk of a blob
    max_linked_blobs: int = 500  # per request, and under one published prefix
    max_task_files: int = 30_000  # blobs that hold the files of one task
    max_history_erasures: int = 100_000  # that are kept for nodes that catch up
    # ---- topics
    max_topics: int = 1_000_000
    max_subscriptions: int = 1_000_000
    max_subscriptions_per_topic: int = 100
    max_pending_messages: int = 10_000  # the highest `max_pending` of a subscription
    max_nack_error_bytes: int = 1_024
    # ---- sessions, locks, keys and totals
    max_sessions: int = 100_000
    max_replies_per_session: int = 4_096
    max_reply_bytes_per_session: int = 33_554_432
    max_waiters_per_lock: int = 10_000
    max_task_locks: int = 256  # that one task holds or waits for concurrently
    max_holders: int = 4_096  # readers of a lock, permits of a semaphore, members of a group
    max_parties: int = 1_000  # of a barrier
    max_holder_value_bytes: int = 1_000  # of a leader or a member
    max_fences: int = 64  # per transaction
    min_ttl_ms: int = 100
    max_ttl_ms: int = 86_400_000
    max_duration_ms: int = 366 * 86_400_000
    max_attempts: int = 1_000
    max_list_items: int = 10_000
    # The size of one reply to a read; larger results are read in parts. A single task always fits.
    max_answer_bytes: int = 8_388_608
    max_range_keys: int = 6_000  # that one read may examine
    kv_history_revisions: int = 100_000
    kv_history_bytes: int = 268_435_456
    kv_history_rows: int = 200_000  # changes of keys in all revisions together
    max_finished_tasks: int = 1_000_000
    min_quota_bytes: int = 1_048_576
    max_tasks: int = 10_000_000
    max_queues: int = 100_000
    max_idle_queues: int = 1_000  # that outlast their retention period
    max_locks: int = 1_000_000
    max_waiters: int = 1_000_000
    max_keys: int = 10_000_000
    max_leases: int = 500_000  # on keys
    max_expiries_per_batch: int = 500
    max_redriven_at_once: int = 1_000  # later entries do the rest of a redrive


LIMITS = Limits()

MAX_DECLARER_QUEUES = 16
"""The number of queues whose workers count as declaring one schedule or limit."""
