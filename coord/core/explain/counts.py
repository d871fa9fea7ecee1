"""How close the numbers of lasting objects are to their limits.

Kinds are named like the limits in LIMIT_EXCEEDED. Those that the cluster evicts to make space, such
as unused versions, are left out, because they are meant to reach their limits."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Any, Final

from coord.common.records import NamedTuple
from coord.core.auth.state import auth_tables
from coord.core.base.table import Table
from coord.core.mailboxes.settings import MAX_AGENTS, MAX_MEMBERS
from coord.core.state import State
from coord.core.workflows.state.tables import flow_tables

_NEARLY_FULL_PERCENT: Final = 80
_MAX_OWNERS: Final = 1_000  # of one kind, whose rows are counted
_LAST_TEXT: Final = chr(0x10FFFF)


class Count(NamedTuple):
    kind: str
    objects: int
    limit: int


def object_counts(state: State) -> Iterator[Count]:
    """Yield the counts of the cluster. A limit of each owner, such as that on the keys of one
    board, is included only if an owner has reached 80% of it. The fullest owner then counts."""
    limits, tables = state.limits, {table.name: table for table in state.tables()}
    for kind, name, limit in (
        ("tasks", "tasks", limits.max_tasks),
        ("queues", "queues", limits.max_queues),
        ("queues_without_history", "history_excluded", limits.max_queues),
        ("named_limits", "limits", limits.max_limits),
        ("workflows", "workflows", limits.max_workflows),
        ("schedules", "schedules", limits.max_schedules),
        ("topics", "topics", limits.max_topics),
        ("subscriptions", "subscriptions", limits.max_subscriptions),
        ("keys", "kv", limits.max_keys),
        ("namespaces_with_quotas", "namespace_quotas", limits.max_namespace_quotas),
        ("isolated_namespaces", "isolated_namespaces", limits.max_users),
        ("users", "users", limits.max_users),
        ("roles", "roles", limits.max_roles),
        ("tokens", "tokens", limits.max_tokens),
        ("revoked_certificates", "revocations", limits.max_revocations),
    ):
        yield Count(kind, tables[name].size, limit)
    yield Count("definitions", flow_tables(state).live_definitions, limits.max_definitions)
    most_tokens = max(map(len, auth_tables(state).tokens_by_user.values()), default=0)
    fullest = [Count("tokens_of_one_user", most_tokens, limits.max_tokens_per_user)]
    for kind, name, owner_parts, limit in (
        ("agents_of_one_namespace", "mailbox_agents", 1, MAX_AGENTS),
        ("mailboxes_of_one_group", "mailbox_members", 2, MAX_MEMBERS),
        ("subscriptions_of_one_topic", "subscriptions", 1, limits.max_subscriptions_per_topic),
        ("keys_of_one_board", "board_entries", 1, limits.max_board_keys),
        ("budget_overrides_of_one_limit", "budget_overrides", 1, limits.max_budget_overrides),
    ):
        fullest.append(Count(kind, _most_of_one_owner(tables[name], owner_parts, limit), limit))
    yield from (one for one in fullest if one.objects * 100 >= one.limit * _NEARLY_FULL_PERCENT)


def _most_of_one_owner(table: Table[Any, Any], owner_parts: int, limit: int) -> int:
    """Return the most rows that share the first parts of their key, or a smaller number if no owner
    is nearly full. Such rows are adjacent, so a nearly full owner has at least two keys in a sample
    of the table."""
    stride = max(1, limit * _NEARLY_FULL_PERCENT // 100 // 2)
    sampled = Counter([key[:owner_parts] for key in table.sample(stride)])
    owners = [owner for owner, keys in sampled.most_common(_MAX_OWNERS) if keys > 1]
    return max([table.rank((*one, _LAST_TEXT)) - table.rank(one) for one in owners], default=0)
