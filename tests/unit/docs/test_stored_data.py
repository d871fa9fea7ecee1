"""The manual lists everything that stays until someone deletes it, with its limit and warning."""

import re

from coord.core.explain import counts
from tests.support.core_machine import new_machine
from tests.support.pages import Page

# The beginning of a row of the page, and the tables of the state that hold its data.
LASTING = {
    "Unfinished tasks": "tasks",
    "Unfinished workflows": "workflows",
    "Queues with settings": "queues retries turns event_routes",
    "Weights of tenants": "accounts floors",
    "Exclusions of queues": "history_excluded",
    "Named limits": "limits",
    "Budgets of single keys": "budget_overrides",
    "What each key has spent": "limit_keys",
    "Workflow definitions": "definitions",
    "Schedules": "schedules",
    "Topics and chat": "topics",
    "Messages": "topic_messages",
    "Subscriptions": "subscriptions",
    "Mailboxes": "mailboxes mailbox_states",
    "Registered mailbox agents": "mailbox_agents",
    "Members of mailbox groups": "mailbox_members",
    "Keys without a lease": "kv",
    "Keys of named boards": "boards board_entries",
    "Named blobs": "named_blobs blob_contents blob_chunks",
    "Namespace quotas": "namespace_quotas",
    "Isolated namespaces": "isolated_namespaces",
    "Users": "users",
    "Roles": "roles",
    "Tokens": "tokens",
    "Revocations": "revocations",
}
# The other tables, by the reason why their rows do not accumulate.
EXPIRING = {
    "a timer ends them": """
        sessions locks waiters lock_shares kv_leases tombstones cached_results extensions
        topic_message_ids mailbox_requests cost_totals audit stopping_attempts kept_turns
        exiting_runs limit_turns""",
    "they go with their session": "replies workers type_declarers",
    "they go with their task": """
        journal sealed_journals children inherited_labels retried_parents purged_children
        paused_runs held_tasks pending_cleanups active_descendants exited_runs covered_work
        orphans finishing_orphans
        cache_candidates lock_blocks lock_latest board_watches owned_blobs owned_prefixes
        event_notices mailbox_failures type_waits spared_runs released_keys""",
    "they go with their workflow": """
        workflow_nodes workflow_added workflow_items workflow_lists workflow_signals
        workflow_events workflow_outcomes workflow_releases board_history""",
    "they go with the record that they describe": "reserves pending_messages version_declarations",
    "a background job removes them": """
        redrives reorders rekeyings workflow_jobs workflow_waiting cache_jobs children_jobs
        controls_due dropped_boards board_wakeups dropped_board_histories lock_blocks_due
        version_moves type_catch_ups deleted_topics cost_sweeps quota_pressure conversions
        queue_sweeps recent_queues budget_sweeps budget_candidates""",
    "old ones are evicted": "kv_history versions retired_releases type_catalogs history_erasures",
    "there are only a few": """
        settings kv_meta kv_lease_meta schedule_totals backups history_settings evictions
        cost_labels""",
}

SECTION = Page("operations/quotas.md", "Data that stays until you delete it")
ROWS = re.findall(r"^\| (.*) \|$", SECTION.text, re.MULTILINE)[2:]


def test_every_table_is_listed_or_expires():
    declared = " ".join([*LASTING.values(), *EXPIRING.values()]).split()
    assert sorted(declared) == sorted(table.name for table in new_machine().state.tables())
    assert [one for one in LASTING if not any(row.startswith(one) for row in ROWS)] == []


def test_the_page_has_every_warning_with_its_limit(monkeypatch):
    monkeypatch.setattr(counts, "_NEARLY_FULL_PERCENT", 0)  # so that every kind is reported
    limits = {one.kind: one.limit for one in counts.object_counts(new_machine().state)}
    shown = {}
    for row in reversed(ROWS):
        _, size, limit, _, warning = row.split(" | ")
        kinds = re.findall(r"`(\w+)`", warning)
        numbers = [int(one.replace(",", "")) for one in re.findall(r"\d[\d,]*", limit)]
        assert size
        assert kinds or "Quota" in warning or "CoordDiskFilling" in warning
        shown |= zip(kinds, numbers, strict=bool(numbers))
    assert shown == limits
