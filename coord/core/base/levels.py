"""The feature levels: the table of all features, with the level at which each takes effect.

Nodes with different builds apply the same log, so a changed rule must take effect at one position
in the log. The level is therefore part of the replicated state. It starts at 0, which has none of
these features, and never goes down.

A node serves only at LOWEST_LEVEL and above. A leader raises a lower state to that level before it
takes requests, so the rules below it only replay stored logs. An operator raises the level further,
which the leader refuses while the build of any member does not support the new level. A new cluster
starts at the highest level that its connected members support.

To change a rule, add a constant at the unreleased level, and ask `state.level >= ITS_LEVEL`. The
old rule stays in the domain's `legacy` module, because old logs are replayed with it. Task options
state their levels in `proto/coord/v1/task_options.toml`.

Levels up to 14 are released, so their rules must not change.

Clients and workers import this module too, so it must import nothing else from the core.
"""

from typing import Final

HIGHEST_LEVEL: Final = 15
"""The highest level that this build supports."""
LOWEST_LEVEL: Final = 14
"""The lowest level at which a node serves. The rules below it only replay stored logs."""

# Level 1
BOUNDS_LEVEL: Final = 1
"""The work of each request is bounded, and background jobs do the rest."""
QUOTAS_LEVEL: Final = 1
"""Quotas and fair shares apply, purged tasks leave tombstones, and queues can be deleted."""
DEDUPE_LEVEL: Final = 1
"""Sessions keep the digests of requests, to detect a repeat that differs."""
COMPACT_TASKS_LEVEL: Final = 1
"""Tasks that complete from now on are stored in a compact form."""
ETCD_RULES_LEVEL: Final = 1
"""Edge cases of ranges, transactions and compaction behave as in etcd."""
LOST_LEASES_LEVEL: Final = 1
"""Lost leases have their own limit, instead of counting as attempts."""
WORKER_REPORTS_LEVEL: Final = 1
"""Workers report their stuck slots, and why they release a task."""

# Level 2
REASONS_LEVEL: Final = 2
"""Stored refusals and task errors hold a reason and its values instead of a sentence."""

# Level 3
SCHEDULING_LEVEL: Final = 3
"""Needs of tasks, named limits, offers of workers, and fairness between tenants."""
RETRY_RULES_LEVEL: Final = 3
"""Retries have jitter, error classes and budgets, and ready tasks have a start timeout."""

# Level 4
PLACEMENT_LEVEL: Final = 4
"""Placement between workers: policies, affinity and gangs."""
KEYED_LIMITS_LEVEL: Final = 4
"""A limit can apply to each key separately."""
JOURNALS_LEVEL: Final = 4
"""Tasks have journals, and can be suspended while they wait."""
HANDOVER_LEVEL: Final = 4
"""A task records how its last attempt ended, for the next one."""

# Level 5
AUTH_LEVEL: Final = 5
"""Users, roles, tokens, access rules and the audit log. Sessions are bound to users."""
NAMESPACES_LEVEL: Final = 5
"""Requests have a namespace, and namespaces have quotas."""

# Level 6
WORKFLOW_LEVEL: Final = 6
"""Workflow definitions and instances, and commits of more than a result."""
AUTH_EXPECTATIONS_LEVEL: Final = 6
"""A change to a user or role can be conditional on its current state."""

# Level 7
OPERATOR_ITEMS_LEVEL: Final = 7
"""An operator can supply the items of a workflow node."""
LOOP_ARGUMENTS_LEVEL: Final = 7
"""A loop keeps its other arguments in later iterations."""
PLANNER_REPEATS_LEVEL: Final = 7
"""The guard against repetition also detects planners that repeat themselves with results."""
SHARED_BUDGETS_LEVEL: Final = 7
"""An added workflow shares the budgets of the workflow that added it."""
SKIPPED_MAPS_LEVEL: Final = 7
"""A map that is skipped while none of its tasks runs has its facts, and is compensated."""
EDGE_ORDER_LEVEL: Final = 7
"""All edges of a node are evaluated before their consequences, such as skips."""
ADDED_NODES_LEVEL: Final = 7
"""A definition no longer gives its workers the right to add nodes in its other queues."""
HIDDEN_NODES_LEVEL: Final = 7
"""A decision on a node that is not an approval reveals nothing to an unauthorized caller."""
TOKEN_LINEAGE_LEVEL: Final = 7
"""Tokens end with their creators, and task tokens have their own sessions."""
AUDIT_SHARES_LEVEL: Final = 7
"""Each user has a share of the audit log."""

# Level 8
WAITS_LEVEL: Final = 8
"""A task can wait for several things at the same time, and waits have hints."""
CHARGES_LEVEL: Final = 8
"""Charges count as they are reported, even after the lease has ended."""
CHILDREN_LEVEL: Final = 8
"""Tasks and workflows record the task that submitted them, and are kept for it."""
ORDERED_KEYS_LEVEL: Final = 8
"""Ordered concurrency keys, keys of whole workflows, and options computed from their data."""
LISTS_LEVEL: Final = 8
"""Maps work on JSON lists and on several lists, and facts can be floats."""
MISSING_FACTS_LEVEL: Final = 8
"""A workflow's history reports the facts that a condition lacks."""
EXIT_HANDLERS_LEVEL: Final = 8
"""Workflows have exit handlers, and compensate their completed children."""
RESUME_LEVEL: Final = 8
"""Workflows can be resumed and forked, signals reach children, and histories record retries."""
EARLY_DECISIONS_LEVEL: Final = 8
"""A decision that precedes its approval has its own refusal."""
DEFINITION_FIELDS_LEVEL: Final = 8
"""The digest of a workflow definition includes the fields from number 100 on."""
FORK_LEVEL: Final = 8
"""Tasks can be forked, so a completed task with a journal keeps its payload."""
VERSIONS_LEVEL: Final = 8
"""Runs are pinned to versions of applications."""
PARKING_LEVEL: Final = 8
"""A worker can reject a task's payload, which parks the task."""
CALLER_FIRST_LEVEL: Final = 8
"""A match checks the caller of a waiting claim before its session."""
BULK_LEVEL: Final = 8
"""Bulk cancellation, retry and deletion."""
TRACE_LEVEL: Final = 8
"""Tasks and workflows keep a trace context."""
BLOBS_LEVEL: Final = 8
"""Blobs, and pointers to them as payloads, results, outcomes and inputs."""
VALUES_LEVEL: Final = 8
"""The state holds references in place of large values, which have a disk quota."""
RIGHTS_LEVEL: Final = 8
"""The verbs `start` and `use`, and `Access.rule`. Only workers of its queue end an effect."""
DERIVED_DIGESTS_LEVEL: Final = 8
"""The digest of a request is derived from its fields."""
HISTORY_LEVEL: Final = 8
"""The settings and erasures of the run history."""
BACKUPS_LEVEL: Final = 8
"""The right to take backups, and the record of the last backup and of the schedule."""
RESTORE_LEVEL: Final = 8
"""A restored cluster is on hold until an operator resumes it."""
CACHE_LEVEL: Final = 8
"""The result cache."""
SCHEDULES_LEVEL: Final = 8
"""Schedules."""
KEY_LEASES_LEVEL: Final = 8
"""Leases on keys."""
TOPICS_LEVEL: Final = 8
"""Topics and subscriptions, and access rules for them."""
BOARDS_LEVEL: Final = 8
"""Boards, and access rules for them."""
MAILBOXES_LEVEL: Final = 8
"""Mailboxes, restarts, messages in commits, and commands that carry a journal entry."""
SHARED_LOCKS_LEVEL: Final = 8
"""Shared locks, semaphores, elections, groups, barriers and fenced transactions."""
LOCK_AUDIT_LEVEL: Final = 8
"""The release of another user's lock is audited."""

# Level 9
APPROVALS_LEVEL: Final = 9
"""Approvals of tasks. Their signals are reserved, and a fork needs their roles."""
CHANGED_REPLAY_LEVEL: Final = 9
"""A run whose replay differs avoids the workers that tried it, and operators can resolve it."""
MAILBOX_RECOVERY_LEVEL: Final = 9
"""Failed agents keep their state and leave dead letters. Requests fail with their receivers."""
SUBMIT_ACKS_LEVEL: Final = 9
"""A submit can acknowledge deliveries."""
RECEIPTS_LEVEL: Final = 9
"""A receipt makes a command happen once, even if its target has been purged."""
DEBOUNCE_LEVEL: Final = 9
"""Tasks can be debounced."""
FETCHES_LEVEL: Final = 9
"""Recorded fetches have their own journal limits."""
INPUTS_LEVEL: Final = 9
"""Journals can record the inputs of steps."""
EXTENSIONS_LEVEL: Final = 9
"""Dead tasks and failed workflows are kept for 14 days, or until a quota evicts them."""
DELETED_DEFINITIONS_LEVEL: Final = 9
"""Deleted workflow definitions do not count toward their limit."""
LIFECYCLE_LEVEL: Final = 9
"""Labels and tenants are inherited, and retries and forks obey overlap policies."""
HEDGE_WINNER_LEVEL: Final = 9
"""A hedge has one winner."""
KEY_BEFORE_CACHE_LEVEL: Final = 9
"""The strategy of a concurrency key applies before the result cache."""
IDLE_RESTART_LEVEL: Final = 9
"""The restart of an idle task uses no rate."""
ATTEMPT_PAUSE_LEVEL: Final = 9
"""A heartbeat can report a pause, which postpones the attempt's timeouts."""
DEPTHS_LEVEL: Final = 9
"""Descendants of a task that holds a slot of a limit use deeper keys."""
TYPES_LEVEL: Final = 9
"""Task types can be declared."""
DECLARATIONS_LEVEL: Final = 9
"""The current version's declarations apply. A schedule's new timing keeps its overdue times."""
CACHE_SHARING_LEVEL: Final = 9
"""Results that depend on their run are not cached, and a cache clear covers started tasks."""
MODEL_CALLS_LEVEL: Final = 9
"""Reports of charges carry model calls."""
FORK_POINT_LEVEL: Final = 9
"""A fork continues the calls that were open at its starting point."""
BOARD_HISTORY_LEVEL: Final = 9
"""Boards keep earlier values, so that forks can rewind them."""
OVERRIDES_LEVEL: Final = 9
"""Single keys of a limit can have their own budgets."""
PRIORITY_LEVEL: Final = 9
"""The priority of a task can be changed."""
LOST_RESULTS_LEVEL: Final = 9
"""A deleted result fails the map or the compensation that needs it."""
ISOLATION_LEVEL: Final = 9
"""Leases, agents and definitions record their user, and full tables have reserves."""
BLOB_ROLES_LEVEL: Final = 9
"""Named blobs need a role in their namespace."""
RESERVED_HEADER_LEVEL: Final = 9
"""Only the cluster sets the header that marks a message as a request."""
WIPE_LEVEL: Final = 9
"""Erasures by label and by namespace, and the wiping of files."""
HISTORY_COPY_LEVEL: Final = 9
"""Nodes fill the gaps in their run history from peers, in segments without a catalog."""
RENEWAL_LEVEL: Final = 9
"""Logins through the etcd API are renewed."""
BAGGAGE_LEVEL: Final = 9
"""Tasks and workflows carry baggage."""
EMBEDDED_LEVEL: Final = 9
"""On an embedded store, the tasks of a dead process return without a delay."""
SEALING_LEVEL: Final = 9
"""Idle journals are sealed."""

# Level 10
EXACT_RESTORE_LEVEL: Final = 10
"""No rule reads derived state that differs after a snapshot is restored."""
EMPTY_LANE_LEVEL: Final = 10
"""A task with needs that enters an empty queue always opens its tenant's account."""
HOLDERS_LEVEL: Final = 10
"""The depth of a limit's key follows from all ancestors, also for workflow nodes and forks."""
MANUAL_SCHEDULES_LEVEL: Final = 10
"""A promotion pauses no schedule that has no version, or that another application declares."""
BOARD_COPY_LEVEL: Final = 10
"""A fork whose board cannot be rewound gets a copy of it."""
MARKS_LEVEL: Final = 10
"""Journal entries carry marks."""
FORESEEN_LEVEL: Final = 10
"""An operator can keep outcomes before a run is parked."""
STALE_PARKING_LEVEL: Final = 10
"""The `parked` flag, which a task keeps if it ends while parked, has no effect after a retry."""
EARLY_TASKS_LEVEL: Final = 10
"""Tasks that precede the declaration of their type get its options."""
TYPE_HANDLERS_LEVEL: Final = 10
"""Declared types name their handlers."""
EMPTY_REVISION_LEVEL: Final = 10
"""An empty key-value store is at revision 1."""
DEEP_RETRIES_LEVEL: Final = 10
"""The retry of a parent reaches its failed children, and a task can be retried from a step."""
MODEL_REQUESTS_LEVEL: Final = 10
"""Model requests end as billed, rejected or unknown, and every charge is booked."""
TOTALS_LEVEL: Final = 10
"""Hourly totals of costs, with their labels and their erasure."""
PREFIXES_LEVEL: Final = 10
"""Tasks own prefixes of keys and blobs."""
PURGED_CHILDREN_LEVEL: Final = 10
"""Tasks record when their purged children last ran."""
OPAQUE_LEVEL: Final = 10
"""Sealed journals have opaque rows, and completed ones are sealed up to 512 entries."""
DIALECTS_LEVEL: Final = 10
"""Tasks record the dialect of their journal."""
EVENTS_LEVEL: Final = 10
"""Queues publish events, which erasures cover and which label the work that they start."""
FOLLOW_LEVEL: Final = 10
"""A cancellation or signal can follow a replaced task to its successor."""
DECISION_SHARES_LEVEL: Final = 10
"""Decisions on approvals have a larger share of the audit log."""

# Level 11
PLANS_LEVEL: Final = 11
"""Budgets can be monthly, and hard budgets admit each model request."""
READERS_FAIL_LEVEL: Final = 11
"""Every reader of a result that was deleted with its queue fails."""
BREAKER_REPORTS_LEVEL: Final = 11
"""A running task can report a failure to its circuit breakers."""
SUPPLY_LEVEL: Final = 11
"""A task that precedes its declaration gets options even from arguments that are on disk."""
FILES_LEVEL: Final = 11
"""Tasks own blobs as files, which forks inherit. Workspaces are stored in them."""
RUN_LOCKS_LEVEL: Final = 11
"""Locks can belong to runs."""
RELEASES_LEVEL: Final = 11
"""Runs record the release of their code, and operators can retire a release."""

# Level 12
STOPPING_LEVEL: Final = 12
"""The locks and the retry of an interrupted attempt wait until it has stopped."""
SURVIVING_LEVEL: Final = 12
"""The locks of named workspaces survive a restore."""
PROVISIONAL_LEVEL: Final = 12
"""A retry that has lost one lock releases its others again when it is parked."""
QUEUED_WRITERS_LEVEL: Final = 12
"""Deadlock detection follows a reader to writers that are not first in the queue."""
ISOLATED_DELETE_LEVEL: Final = 12
"""Deleting a named blob needs a role in its namespace."""
RETRY_POLICY_LEVEL: Final = 12
"""Tasks and schedules record a retry policy even if it equals the defaults."""
EARLIER_ERROR_LEVEL: Final = 12
"""A task that is cancelled without a reason records that its last error is not the reason."""
CONTROLS_LEVEL: Final = 12
"""Runs can be paused, and can register cleanups."""
PINS_LEVEL: Final = 12
"""Runs are pinned to releases, and operators move them between releases."""

# Level 13
OUTLASTING_LEVEL: Final = 13
"""Locks wait for the children of their block; concurrency keys and schedules, for cleanups."""
CLEANUP_DELAY_LEVEL: Final = 13
"""A dead run starts its cleanups after `clean_up_after_ms`."""
AGENT_PAUSE_LEVEL: Final = 13
"""The pause of a mailbox agent applies to its later instances."""
PURGED_PAUSE_LEVEL: Final = 13
"""A paused run can be resumed by its ID after it has been purged."""
ADOPT_ON_MOVE_LEVEL: Final = 13
"""An agent that moves waits for a retried instance or a fork in its old queue."""
PARKING_MOVE_LEVEL: Final = 13
"""A move between releases can park a failed run instead of returning it."""
PURGED_JOBS_LEVEL: Final = 13
"""The purge of a workflow discards all queued jobs of the nodes that it has removed."""
NAMED_REQUESTS_LEVEL: Final = 13
"""The journal entry of a request names its mailbox."""

# Level 14
BACKUP_BRANCHES_LEVEL: Final = 14
"""The cluster records which leaders wrote its backups, and their files name them."""
ITEMIZED_USES_LEVEL: Final = 14
"""Workers report which `ctx.limit` blocks have paid, and the end of a lease charges the others."""
POSTPONED_WORK_LEVEL: Final = 14
"""Keys, schedules and locks do not wait for cleanups that a long-delayed child holds up."""
IDLE_QUEUES_LEVEL: Final = 14
"""Queues record their last use, and the cluster drops idle ones."""
CAUSES_LEVEL: Final = 14
"""The state records a code for why a task was returned, or a schedule paused."""
PURGED_BUDGETS_LEVEL: Final = 14
"""The cluster deletes what a purged workflow has spent of its budget."""

# Level 15
DRAWN_ID_LEVEL: Final = 15
"""A cluster whose nodes have no record of its founders draws a history ID."""
BACKUP_POLICY_LEVEL: Final = 15
"""The cluster records that its backups are on and encrypted, and where its nodes run."""
CACHE_SCOPES_LEVEL: Final = 15
"""A cached result belongs to its function's source, and to the baggage if that was read."""
TENANT_LABEL_LEVEL: Final = 15
"""Tasks with different `tenant` labels share no cached result and no debounced burst."""
COMPUTED_OPTIONS_LEVEL: Final = 15
"""A task that is submitted by name must set the declared options that only code can compute."""
LASTING_KEYS_LEVEL: Final = 15
"""Users' idempotency keys hold for a day while there is room, or while their failed run is kept."""
EXCLUSIVE_TYPES_LEVEL: Final = 15
"""A worker that starts is refused if another application's workers have one of its task types."""
EXCLUSIVE_KEYS_LEVEL: Final = 15
"""Tasks can hold a concurrency key until they end, and a strategy cancels only within its type."""
OPEN_RUNS_LEVEL: Final = 15
"""A schedule that allows overlaps records its unfinished runs, for a later change of policy."""
SPARING_LEVEL: Final = 15
"""New refusals apply, except to the runs that `coord.core.tasks.sparing` marks."""
REQUEST_IDS_LEVEL: Final = 15
"""Approval nodes have request IDs, and a decision on a repeated request needs its ID."""
PRECONDITIONS_LEVEL: Final = 15
"""Retries, skips, signals, deletions and settings can be conditional on what the caller saw."""
GATING_LEVEL: Final = 15
"""A new definition is refused if a node ignores the decision of an approval that it follows."""
LIVE_WAITS_LEVEL: Final = 15
"""A worker may keep a task and its handler through a short wait."""
ORPHANS_LEVEL: Final = 15
"""A child records that its parent awaits it, and pauses while that parent is dead."""
BATCHED_CHILDREN_LEVEL: Final = 15
"""A journal write can end the waits for children, and a submit can record its child's token."""
KEPT_MAILBOXES_LEVEL: Final = 15
"""A mailbox with messages or an agent's state is deleted only by force."""
NAMESPACE_ROLES_LEVEL: Final = 15
"""Built-in roles of the default namespace exclude the keys and blobs of namespaces with users."""
WHOLE_ERASURE_LEVEL: Final = 15
"""The erasure of a namespace covers its sessions, versions and remaining settings."""
HELD_MAILBOXES_LEVEL: Final = 15
"""A mailbox is held if its agent fails after answering messages that its saved state lacks."""
OVERDUE_MESSAGES_LEVEL: Final = 15
"""A topic's default retention keeps the messages that a subscription has not finished."""
LARGE_RESULTS_LEVEL: Final = 15
"""The run history keeps results above 1 MiB."""
FOLLOW_CODE_LEVEL: Final = 15
"""Schedules, rates and budgets follow what the connected workers declare."""
CHECKED_BUDGETS_LEVEL: Final = 15
"""Budgets can be checked, and a model request is refused if its budget does not exist."""
LAST_KEYS_LEVEL: Final = 15
"""A read in descending key order examines only as many keys as its limit."""
RESERVING_LEVEL: Final = 15
"""Limits and resources are reserved for the task or the `ctx.limit` block that is next in line."""
EXACT_RATES_LEVEL: Final = 15
"""Setting a rate keeps all that was used of it, including fractions."""
DEFAULT_PINS_LEVEL: Final = 15
"""Workers pin releases by default, and a run that began unpinned stays unpinned."""
READABLE_NAMES_LEVEL: Final = 15
"""The errors that the state stores have the letters of names, instead of escape codes."""
CANCELLED_ITEMS_LEVEL: Final = 15
"""A map counts the items that it cancelled separately from those that failed."""
