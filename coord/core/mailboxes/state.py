"""The tables of mailboxes.

The messages of the mailbox NAME are in the topic `mailbox/NAME`, and its position is that of the
subscription `mailbox`. An idle mailbox without an agent has no row here."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.authors import Author, author_at, with_author
from coord.core.base.context import Context
from coord.core.base.names import Name
from coord.core.base.sizes import labels_size
from coord.core.base.table import GivenRow, Row, Table
from coord.core.base.values import Value, size_of
from coord.core.journal.state import JournalTables
from coord.core.state import State
from coord.core.tasks.spec import TaskSpec
from coord.core.tasks.tables import TaskTables
from coord.core.topics.records import SUBSCRIPTION, TOPIC_PREFIX, Subscription, Topic
from coord.core.topics.state import TopicTables
from coord.core.workflows.state.rows import spec_in_row, spec_row

GROUP_PREFIX: Final = "group/"  # access rules name a group like a topic with this prefix

MAILBOX_TIMER: Final = 385  # ident: name of the mailbox
SWEEP_TIMER: Final = 386  # ident: name of the agent
REQUEST_TIMER: Final = 387  # ident: ID of the request

MAILBOX_BYTES: Final = 300
MEMBER_BYTES: Final = 400
REQUEST_BYTES: Final = 600
_SAVED_BYTES: Final = 500
_FAILED_BYTES: Final = 100
_AGENT_BYTES: Final = 3_000


@dataclass(slots=True)
class Mailbox:
    """`instance` is the agent's latest task, or 0. `misses` counts the instances started since one
    received a message. `check_at_ms` is the time of a postponed look, or 0. `was_deleted` means
    that the instance began before the mailbox was deleted, so its state must not outlive its turn.
    For `paused_by`, see `coord.core.mailboxes.pausing`."""

    instance: int = 0
    misses: int = 0
    check_at_ms: int = 0
    was_deleted: bool = False
    paused_by: int = 0


class SavedState(NamedTuple):
    """The state that the instance `task` has left. `content` is as in a message. `detail` is that
    of the restart's journal entry, and `version` is its fencing token."""

    value: Value
    content: int
    detail: str
    version: int
    task: int


@dataclass(slots=True)
class Agent:
    """The task that a message starts. Until `sweep_at_ms` is 0, the mailboxes after `swept` may
    have messages from before this declaration."""

    spec: TaskSpec
    swept: str = ""
    sweep_at_ms: int = 0
    author: Author | None = None


class Request(NamedTuple):
    """A request that can be answered. `task` is the one that made it, or 0 for a client. Then
    `user` may read the `reply`, or the `failure`, which is JSON. `offset` is that of its message,
    or 0 below MAILBOX_RECOVERY_LEVEL. With a message ID, its outcome is kept until
    `repeatable_until_ms`."""

    mailbox: Name
    task: int
    user: str
    expires_at_ms: int
    reply: Value | None = None
    offset: int = 0
    repeatable_until_ms: int = 0
    failure: str = ""


class MailboxTables:
    """Agents, the mailboxes that have an instance, groups and requests."""

    __slots__ = (
        "agents",
        "failed",
        "journals",
        "mailboxes",
        "members",
        "paused",
        "requests",
        "saved",
        "size",
        "tasks",
        "topics",
    )

    def __init__(self, parts: Mapping[str, Any]) -> None:
        self.tasks: TaskTables = parts["tasks"]
        self.journals: JournalTables = parts["journal"]
        self.topics: TopicTables = parts["topics"]
        self.mailboxes: Table[Name, Mailbox] = Table("mailboxes", _mailbox_row, _mailbox_in, 1050)
        self.agents: Table[Name, Agent] = Table("mailbox_agents", _agent_row, _agent_in, 1055)
        # By namespace, group and mailbox; the record is the revision at which it joined.
        self.members: Table[tuple[str, str, str], int] = Table(
            "mailbox_members", _member_row, _member_in, 1060
        )
        self.requests: Table[int, Request] = Table(
            "mailbox_requests", _request_row, _request_in, 1065
        )
        self.saved: Table[Name, SavedState] = Table("mailbox_states", _saved_row, _saved_in, 1066)
        # The dead and cancelled instances whose messages became dead letters, with that revision.
        self.failed: Table[int, int] = Table("mailbox_failures", _failed_row, _failed_in, 1067)
        # ---- derived
        self.paused: dict[int, Name] = {}  # the mailboxes, by their `paused_by`
        self.size = 0  # in bytes, without `mailboxes` and `failed`

    def tables(self) -> list[Table[Any, Any]]:
        """Return the tables with rows."""
        return [self.mailboxes, self.agents, self.members, self.requests, self.saved, self.failed]

    def subscription(self, name: Name) -> Subscription | None:
        """Return the subscription of a mailbox, if it exists."""
        return self.topics.find(topic_of(name), SUBSCRIPTION)

    def members_of(self, namespace: str, group: str) -> list[str]:
        """Return the mailboxes of a group."""
        keys = self.members.keys_between((namespace, group, ""), (namespace, group + "\0", ""))
        return [key[2] for key in keys]

    def account(self, namespace: str, size: int) -> None:
        """Add bytes, or subtract them, in the size of the tables and the usage of a namespace."""
        self.size += size
        usage = self.tasks.other_bytes
        usage[namespace] = usage.get(namespace, 0) + size
        if not usage[namespace]:
            del usage[namespace]

    def count_saved(self, namespace: str, saved: SavedState, change: int) -> None:
        """Count a state that was saved (1) or removed (-1). The caller holds or drops its value."""
        self.account(namespace, change * saved_size(saved))
        if saved.content:
            self.tasks.blobs.borrow(saved.content, change)

    def topic_changed(self, topic: Topic) -> None:
        """Have a mailbox looked at, if the topic is one."""
        namespace, name = topic.name
        if name.startswith(TOPIC_PREFIX):
            self.tasks.mail.news.append((namespace, name[len(TOPIC_PREFIX) :]))


def topic_of(mailbox: Name) -> Name:
    """Return the name of a mailbox's topic."""
    return mailbox[0], TOPIC_PREFIX + mailbox[1]


def mailbox_tables(state: State) -> MailboxTables:
    """Return the tables of a state."""
    tables: MailboxTables = state.parts["mailboxes"]
    return tables


def tables_size(tables: MailboxTables) -> int:
    """Return the bytes of all rows."""
    return tables.size + tables.mailboxes.size * MAILBOX_BYTES + tables.failed.size * _FAILED_BYTES


def saved_size(saved: SavedState) -> int:
    """Return the bytes of a saved state, without those in the blob store."""
    return _SAVED_BYTES + size_of(saved.value)


def agent_size(agent: Agent) -> int:
    """Return the bytes of a declaration."""
    return _AGENT_BYTES + labels_size(tuple(agent.spec.labels.items()))


def request_size(request: Request) -> int:
    """Return the bytes of a request with its reply."""
    return REQUEST_BYTES + size_of(request.reply or b"") + len(request.failure)


def rebuild(ctx: Context, tables: MailboxTables) -> None:
    """Derive the sizes, the timers and the index of waiting tasks."""
    for name, mailbox in tables.mailboxes.items():
        if mailbox.paused_by:
            tables.paused[mailbox.paused_by] = name
        if mailbox.check_at_ms:
            ctx.timers.arm(MAILBOX_TIMER, name, mailbox.check_at_ms)
    for name, agent in tables.agents.items():
        tables.account(name[0], agent_size(agent))
        if agent.sweep_at_ms:
            ctx.timers.arm(SWEEP_TIMER, name, agent.sweep_at_ms)
    for key in tables.members:
        tables.account(key[0], MEMBER_BYTES)
    for number, request in tables.requests.items():
        tables.account(request.mailbox[0], request_size(request))
        ctx.refs.restored(request.mailbox[0], request.reply or b"")
        ctx.timers.arm(REQUEST_TIMER, number, request.expires_at_ms)
    tasks = tables.tasks
    for name, saved in tables.saved.items():
        tables.count_saved(name[0], saved, 1)
        ctx.refs.restored(name[0], saved.value)
        if saved.content in tasks.blobs.unused:  # blobs were rebuilt before this domain
            tasks.blobs.unused.remove(saved.content)
    for queue in tasks.queues.values():
        for serial in queue.suspended:
            tasks.mail.suspended(tasks.tasks[serial])
    tasks.mail.news.clear()


def _mailbox_row(name: Name, one: Mailbox) -> Row:
    row = (*name, one.instance, one.misses, one.check_at_ms)
    if one.paused_by:
        return (*row, one.was_deleted, one.paused_by)
    return (*row, True) if one.was_deleted else row


def _mailbox_in(row: GivenRow) -> tuple[Name, Mailbox]:
    return (row[0], row[1]), Mailbox(*row[2:])


def _agent_row(name: Name, one: Agent) -> Row:
    return with_author((*name, spec_row(one.spec), one.swept, one.sweep_at_ms), one.author)


def _agent_in(row: GivenRow) -> tuple[Name, Agent]:
    return (row[0], row[1]), Agent(spec_in_row(row[2]), row[3], row[4], author_at(row, 5))


def _member_row(key: tuple[str, str, str], revision: int) -> Row:
    return (*key, revision)


def _member_in(row: GivenRow) -> tuple[tuple[str, str, str], int]:
    return (row[0], row[1], row[2]), row[3]


def _request_row(number: int, one: Request) -> Row:
    row = (number, *one.mailbox, one.task, one.user, one.expires_at_ms, one.reply)
    added = (one.offset, one.repeatable_until_ms, one.failure)
    return (*row, *added) if any(added) else row


def _request_in(row: GivenRow) -> tuple[int, Request]:
    return row[0], Request((row[1], row[2]), *row[3:])


def _saved_row(name: Name, one: SavedState) -> Row:
    return (*name, *one)


def _saved_in(row: GivenRow) -> tuple[Name, SavedState]:
    return (row[0], row[1]), SavedState(*row[2:])


def _failed_row(serial: int, revision: int) -> Row:
    return (serial, revision)


def _failed_in(row: GivenRow) -> tuple[int, int]:
    return row[0], row[1]
