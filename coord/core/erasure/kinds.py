"""The kinds of records that an erasure covers: where each is stored, whom it belongs to, and how it
is removed. Journals, output, large values and workflow boards leave with their runs."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Mapping
from itertools import islice
from operator import attrgetter
from typing import Any, Final

from coord.common.records import NamedTuple
from coord.core.base.access import beginning_with
from coord.core.base.context import Context
from coord.core.base.levels import TOTALS_LEVEL, WHOLE_ERASURE_LEVEL
from coord.core.base.names import Name
from coord.core.base.refusal import Reason, Rejected
from coord.core.base.table import Table
from coord.core.boards.store import Scope
from coord.core.costs.state import RowKey
from coord.core.erasure import events, namespaces
from coord.core.erasure.runs import as_labels, describe_task, describe_workflow
from coord.core.erasure.state import ErasureTables, Found, Wanted, key_text
from coord.core.kv.keys import KeyValue
from coord.core.mailboxes.identity import with_identity
from coord.core.mailboxes.instances import agent_of
from coord.core.mailboxes.requests import request_due
from coord.core.mailboxes.settings import SET_AGENT, SET_MEMBER, SetAgent, SetMember
from coord.core.schedules.commands import DELETE as DELETE_SCHEDULE
from coord.core.schedules.commands import DeleteSchedule
from coord.core.scheduling.commands import DELETE_LIMIT, DeleteLimit
from coord.core.scheduling.declarations import Declared, Key
from coord.core.tasks.cache.entries import remove_entry
from coord.core.tasks.cache.state import EntryKey
from coord.core.tasks.commands.queues import DELETE_QUEUE, DeleteQueue
from coord.core.tasks.declared.records import CatalogKey
from coord.core.tasks.labels import MAILBOX_LABEL
from coord.core.tasks.retention import arm_line, drop_extended_stone, drop_first_stone
from coord.core.tasks.spec import TaskSpec
from coord.core.topics.lifecycle import delete_topic
from coord.core.topics.records import TOPIC_PREFIX
from coord.core.workflows.operations.definitions import DELETE_DEFINITION, DeleteDefinition

KEYS: Final = "key_prefixes"
HISTORY: Final = "history"
FIRST_LEVELS: Final = {
    **dict.fromkeys(("cost_totals", "cost_labels", "events", "dead_events"), TOTALS_LEVEL),
    **dict.fromkeys(
        ("sessions", "versions", "retired_releases", "history_exclusions"), WHOLE_ERASURE_LEVEL
    ),
}
RUNS: Final = ("tasks", "workflows", HISTORY)

_PAGE_ROWS: Final = 500
_ROWS_AT_ONCE: Final = 100
_ERASED_REPLY: Final = Rejected(
    Reason.SEQUENCE_FORGOTTEN, "the request was applied, but its reply has been erased", ()
)


class Kind(NamedTuple):
    """`path` leads from `ErasureTables` to the table. `shape` has the types of a key's parts, which
    follow the namespace if it is `scoped`. `describe` returns None for a row that is of another
    kind or namespace, or already erased. Runs have no `remove`."""

    path: str
    shape: tuple[type, ...]
    describe: Callable[[ErasureTables, Wanted, Any], Found | None]
    remove: Callable[[Context, ErasureTables, Any], None] | None = None
    scoped: bool = True

    def table(self, tables: ErasureTables) -> Table[Any, Any]:
        """Return the table with the records."""
        table: Table[Any, Any] = attrgetter(self.path)(tables)
        return table

    def key(self, namespace: str, parts: tuple[Any, ...]) -> Any:
        """Return the key in the table."""
        if self.scoped:
            return (namespace, *parts)
        return parts if len(parts) > 1 else parts[0]

    def text(self, key: Any) -> str:
        """Return a key as requests carry it."""
        return key_text(key[int(self.scoped) :] if isinstance(key, tuple) else (key,))


def find_page(
    tables: ErasureTables, wanted: Wanted, kind: Kind, after: tuple[Any, ...] | None
) -> tuple[dict[str, Found], str]:
    """Return the next records by their keys, and the cursor for the rest."""
    low: Any = (wanted.namespace,) if kind.scoped else None
    high = (wanted.namespace + "\0",) if kind.scoped else None
    if after is not None:
        low = kind.key(wanted.namespace, after)
    span = kind.table(tables).keys_between(low, high, inclusive=(False, False))
    keys, page = list(islice(span, _PAGE_ROWS)), {}
    for key in keys:
        found = kind.describe(tables, wanted, key)
        if found is not None:
            page[kind.text(key)] = found
    return page, kind.text(keys[-1]) if len(keys) == _PAGE_ROWS else ""


def remove_record(ctx: Context, tables: ErasureTables, kind: Kind, parts: tuple[Any, ...]) -> bool:
    """Remove a record, and return whether it is gone."""
    key, wanted = kind.key(ctx.namespace, parts), Wanted(ctx.namespace, {}, ("",))

    def exists() -> bool:
        return key in kind.table(tables) and kind.describe(tables, wanted, key) is not None

    if kind.remove is not None and exists():
        kind.remove(ctx, tables, key)
    return not exists()


def has_keys(tables: ErasureTables, prefix: str) -> bool:
    """Return whether there are keys with a prefix, or earlier versions of such keys."""
    low, high = beginning_with(prefix)
    is_live = next(tables.kv.live.keys_between(low, high), None) is not None
    return is_live or tables.kv.history.rows_to_walk(low, high, 0) > 0


def remove_keys(ctx: Context, tables: ErasureTables, prefix: str) -> bool:
    """Delete the next keys with a prefix, and finally their versions. Return whether that is done.
    Versions can only be compacted for all keys together."""
    store, (low, high) = tables.kv, beginning_with(prefix)
    keys = list(islice(store.live.keys_between(low, high), max(1, ctx.scans_left)))
    ctx.scans_left -= len(keys)
    for key in keys:
        store.write(ctx, key, None)
    if not keys and has_keys(tables, prefix) and not store.history.untidy:
        store.history.compact(store.history.last_revision)
    return not has_keys(tables, prefix)


def _named(tables: ErasureTables, wanted: Wanted, name: Name) -> Found:
    return Found(name[1])


def _schedule(tables: ErasureTables, wanted: Wanted, name: Name) -> Found:
    return wanted.compare(name[1], as_labels(tables.schedules.schedules[name].target.labels))


def _remove_schedule(ctx: Context, tables: ErasureTables, name: Name) -> None:
    DELETE_SCHEDULE.handler(ctx, tables.schedules, DeleteSchedule(name[1]))
    versions = tables.tasks.scheduling.versions  # their copies would return with a rollback
    for version in versions.known.keys_between((name[0], ""), (name[0] + "\0", "")):
        ctx.scans_left -= 1
        key = (*version, int(Declared.SCHEDULE), name[1])
        if version[0] == name[0] and key in versions.declarations.rows:
            _remove_declaration(ctx, tables, key)


def _declaration(tables: ErasureTables, wanted: Wanted, key: Key) -> Found:
    return Found(key[3])


def _remove_declaration(ctx: Context, tables: ErasureTables, key: Key) -> None:
    declarations = tables.tasks.scheduling.versions.declarations
    declarations.size -= declarations.rows.remove(key).size


def _catalog(tables: ErasureTables, wanted: Wanted, key: CatalogKey) -> Found | None:
    """A catalog can exist without its queue. One with workers belongs to their sessions."""
    return None if tables.tasks.declared.catalogs[key].workers else Found(key[1])


def _remove_catalog(ctx: Context, tables: ErasureTables, key: CatalogKey) -> None:
    tables.tasks.declared.remove(tables.tasks.declared.catalogs[key])


def _remove_agent(ctx: Context, tables: ErasureTables, name: Name) -> None:
    SET_AGENT.handler(ctx, tables.mail, SetAgent(name[1], None))


def _mailbox(tables: ErasureTables, wanted: Wanted, topic: Name) -> Found | None:
    """A mailbox has the labels of its agent's current instance, or else those of the next one."""
    if not topic[1].startswith(TOPIC_PREFIX):
        return None
    mail, name = tables.mail, (topic[0], topic[1][len(TOPIC_PREFIX) :])
    mailbox, saved, agent = mail.mailboxes.get(name), mail.saved.get(name), agent_of(mail, name)
    instance = None if mailbox is None else tables.tasks.tasks.get(mailbox.instance)
    if instance is not None:
        return wanted.compare(name[1], instance.labels)
    spec = TaskSpec("", b"") if agent is None else agent.spec
    spec = with_identity(spec, name[1], "" if saved is None else saved.detail)
    return wanted.compare(name[1], spec.labels.items())


def _topic(tables: ErasureTables, wanted: Wanted, name: Name) -> Found | None:
    """The transcript of a chat has its labels in the headers of its first message."""
    if name[1].startswith(TOPIC_PREFIX):
        return None
    topic = tables.mail.topics.topics[name]
    first = tables.mail.topics.messages.get((topic.id, topic.first_offset))
    if first is not None and name[1].startswith("chat/") and "coord_chat" in dict(first.headers):
        return wanted.compare(name[1], first.headers)
    return Found(name[1])


def _remove_topic(ctx: Context, tables: ErasureTables, name: Name) -> None:
    topic = tables.mail.topics.topics.edit(name)
    ctx.scans_left -= len(topic.subscriptions)
    delete_topic(ctx, tables.mail.topics, topic)


def _member(tables: ErasureTables, wanted: Wanted, key: tuple[str, str, str]) -> Found:
    return Found(key[1], mailbox=key[2])


def _remove_member(ctx: Context, tables: ErasureTables, key: tuple[str, str, str]) -> None:
    SET_MEMBER.handler(ctx, tables.mail, SetMember(key[1], key[2], leave=True))


def _request(tables: ErasureTables, wanted: Wanted, number: int) -> Found | None:
    request = tables.mail.requests[number]
    namespace, mailbox = request.mailbox
    return Found(parent=request.task, mailbox=mailbox) if namespace == wanted.namespace else None


def _remove_request(ctx: Context, tables: ErasureTables, number: int) -> None:
    request_due(ctx, tables.mail, number)


def _cached(tables: ErasureTables, wanted: Wanted, key: EntryKey) -> Found:
    entry = tables.tasks.cache.entries[key]
    return wanted.compare(key[1], entry.labels)._replace(parent=entry.source)


def _remove_cached(ctx: Context, tables: ErasureTables, key: EntryKey) -> None:
    ctx.scans_left -= remove_entry(ctx, tables.tasks, key)


def _tombstone(tables: ErasureTables, wanted: Wanted, serial: int) -> Found | None:
    namespace, queue = tables.tasks.tombstones[serial].queue
    return Found(queue, parent=serial) if namespace == wanted.namespace else None


def _remove_tombstone(ctx: Context, tables: ErasureTables, serial: int) -> None:
    stones = tables.tasks.tombstones
    if stones[serial].extended:
        drop_extended_stone(tables.tasks, serial)
        return

    def ended(one: int) -> int:
        return stones[one].ended_revision

    queue, retention_ms = (
        tables.tasks.queues.edit(stones[serial].queue),
        stones[serial].retention_ms,
    )
    line = queue.retained[retention_ms]
    ctx.scans_left -= len(line.stones) // 10_000
    del line.stones[line.stones.index(serial, bisect_left(line.stones, ended(serial), key=ended))]
    line.stones.appendleft(serial)
    drop_first_stone(tables.tasks, queue, line)
    arm_line(tables.tasks, queue, retention_ms)


def _board(tables: ErasureTables, wanted: Wanted, scope: Scope) -> Found | None:
    return Found(scope[2]) if scope[2] else None


def _remove_board(ctx: Context, tables: ErasureTables, scope: Scope) -> None:
    tables.boards.drop(ctx, scope)


def _blob(tables: ErasureTables, wanted: Wanted, name: Name) -> Found:
    return Found(name[1], name[1].startswith(wanted.prefixes))


def _remove_blob(ctx: Context, tables: ErasureTables, name: Name) -> None:
    tables.tasks.blobs.count(tables.tasks.blobs.named.remove(name), -1)


def _upload(tables: ErasureTables, wanted: Wanted, serial: int) -> Found | None:
    content = tables.tasks.blobs.contents[serial]
    return Found() if content.expires_at_ms and content.namespace == wanted.namespace else None


def _remove_upload(ctx: Context, tables: ErasureTables, serial: int) -> None:
    tables.tasks.blobs.end_upload(ctx, serial)


def _reply(tables: ErasureTables, wanted: Wanted, key: tuple[int, int]) -> Found | None:
    """A reply that is kept for a retry may hold key-value pairs, or the ID of a workflow."""
    sessions = tables.tasks.sessions
    reply = sessions.replies[key][0]
    if wanted.prefixes and _has_pair(reply, tuple([one.encode() for one in wanted.prefixes])):
        return Found(matches=True)
    workflow_id = getattr(reply, "id", None)
    if isinstance(workflow_id, str) and sessions.sessions[key[0]].namespace == wanted.namespace:
        return Found(workflow_id=workflow_id)
    return None


def _has_pair(part: object, prefixes: tuple[bytes, ...]) -> bool:
    if isinstance(part, KeyValue):
        return part.key.startswith(prefixes)
    return isinstance(part, tuple) and any(_has_pair(one, prefixes) for one in part)


def _remove_reply(ctx: Context, tables: ErasureTables, key: tuple[int, int]) -> None:
    """The row stays, so that a retry of the request is not applied again."""
    sessions = tables.tasks.sessions
    _, digest, before = sessions.replies[key]
    size = sessions.reply_kinds.size_of(_ERASED_REPLY)
    sessions.replies.replace(key, (_ERASED_REPLY, digest, size))
    sessions.sessions[key[0]].reply_bytes += size - before
    sessions.reply_bytes += size - before


def _remove_queue(ctx: Context, tables: ErasureTables, name: Name) -> None:
    DELETE_QUEUE.handler(ctx, tables.tasks, DeleteQueue(name[1], force=True, limit=_ROWS_AT_ONCE))
    ctx.scans_left -= _ROWS_AT_ONCE


def _definition(tables: ErasureTables, wanted: Wanted, key: Name) -> Found | None:
    stored = tables.flows.definitions[key]
    return None if stored.deleted else Found(stored.definition.name)


def _remove_definition(ctx: Context, tables: ErasureTables, key: Name) -> None:
    DELETE_DEFINITION.handler(ctx, tables.flows, DeleteDefinition(key[1]))


def _remove_limit(ctx: Context, tables: ErasureTables, name: Name) -> None:
    DELETE_LIMIT.handler(ctx, tables.tasks.scheduling, DeleteLimit(name[1]))


def _cost_totals(tables: ErasureTables, wanted: Wanted, key: RowKey) -> Found:
    labels = [label for label in tables.costs.rows[key].series.labels if label[1]]
    return wanted.compare(key[2], labels)._replace(mailbox=dict(labels).get(MAILBOX_LABEL, ""))


def _remove_cost_totals(ctx: Context, tables: ErasureTables, key: RowKey) -> None:
    tables.costs.remove(ctx, key)


def _cost_label(tables: ErasureTables, wanted: Wanted, name: Name) -> Found | None:
    return Found(name[1]) if name[1] else None


def _remove_cost_label(ctx: Context, tables: ErasureTables, name: Name) -> None:
    tables.costs.labels.remove(name)


KINDS: Final[Mapping[str, Kind]] = {
    "tasks": Kind("tasks.tasks", (int,), describe_task, scoped=False),
    "workflows": Kind("flows.workflows", (int,), describe_workflow, scoped=False),
    "schedules": Kind("schedules.schedules", (str,), _schedule, _remove_schedule),
    "agents": Kind("mail.agents", (str,), _named, _remove_agent),
    "mailboxes": Kind("mail.topics.topics", (str,), _mailbox, _remove_topic),
    "topics": Kind("mail.topics.topics", (str,), _topic, _remove_topic),
    "events": Kind(
        "mail.topics.messages", (int, int), events.describe_event, events.erase_event, scoped=False
    ),
    "dead_events": Kind(
        "mail.topics.pending",
        (int, int),
        events.describe_dead_letter,
        events.erase_dead_letter,
        scoped=False,
    ),
    "group_members": Kind("mail.members", (str, str), _member, _remove_member),
    "requests": Kind("mail.requests", (int,), _request, _remove_request, scoped=False),
    "cached_results": Kind("tasks.cache.entries", (str, str, bytes, str), _cached, _remove_cached),
    "idempotency_keys": Kind(
        "tasks.tombstones", (int,), _tombstone, _remove_tombstone, scoped=False
    ),
    "boards": Kind("boards.boards", (int, str), _board, _remove_board),
    "blobs": Kind("tasks.blobs.named", (str,), _blob, _remove_blob),
    "uploads": Kind("tasks.blobs.contents", (int,), _upload, _remove_upload, scoped=False),
    "cached_replies": Kind(
        "tasks.sessions.replies", (int, int), _reply, _remove_reply, scoped=False
    ),
    "queues": Kind("tasks.queues", (str,), _named, _remove_queue),
    "definitions": Kind("flows.definitions", (str,), _definition, _remove_definition),
    "declarations": Kind(
        "tasks.scheduling.versions.declarations.rows",
        (str, int, str),
        _declaration,
        _remove_declaration,
    ),
    "type_catalogs": Kind("tasks.declared.catalogs", (str, str), _catalog, _remove_catalog),
    "limits": Kind("tasks.scheduling.limits", (str,), _named, _remove_limit),
    "cost_totals": Kind("costs.rows", (int, str, bytes), _cost_totals, _remove_cost_totals),
    "cost_labels": Kind("costs.labels", (str,), _cost_label, _remove_cost_label),
    "sessions": Kind(
        "tasks.sessions.sessions",
        (int,),
        namespaces.describe_session,
        namespaces.close_session,
        scoped=False,
    ),
    "versions": Kind(
        "tasks.scheduling.versions.known",
        (str,),
        namespaces.describe_version,
        namespaces.remove_version,
    ),
    "retired_releases": Kind(
        "tasks.releases.retired", (str,), _named, namespaces.remove_retirement
    ),
    "history_exclusions": Kind("history.excluded", (str,), _named, namespaces.remove_exclusion),
}

SHAPES: Final[Mapping[str, tuple[type, ...]]] = {
    **{name: kind.shape for name, kind in KINDS.items()},
    KEYS: (str,),
    HISTORY: (int,),
}
