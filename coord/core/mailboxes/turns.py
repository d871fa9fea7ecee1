"""What a task's journal says about its current turn, which is everything since its last restart."""

from __future__ import annotations

import json
from typing import Final

from coord.common.journal_keys import KEY_READ, RESTART_KEY
from coord.common.pointers import is_pointer, parse
from coord.common.records import NamedTuple
from coord.core.base.context import Context
from coord.core.base.request import labels_of
from coord.core.base.values import ref_of
from coord.core.blobs.store import DELETED
from coord.core.journal.state import Entry, EntryState
from coord.core.mailboxes.state import MailboxTables
from coord.core.tasks.mail import mailbox_in, served_mailbox
from coord.core.tasks.records import Task
from coord.core.topics.records import Message

TAKEN_OVER_BY: Final = "taken_over_by"
"""In the detail of a copied message: the fork that is now responsible for it."""

_NOT_DONE: Final = int(EntryState.NOT_DONE)
_OF_A_REPLY: Final = '{"delivered"'  # begins the detail of its entry
_FREE_ENTRIES: Final = 16  # of a journal: the usual cost of ending a task covers them


class Receipt(NamedTuple):
    """A message that a task has taken. `subscription` is an ID, and `number` that of `entry`."""

    mailbox: str
    subscription: int
    offset: int
    headers: dict[str, str]
    entry: Entry
    number: int


def state_entry(tables: MailboxTables, task: Task) -> Entry | None:
    """Return the entry with the state from which the turn began, unless that was the default."""
    first = tables.journals.entries.get((task.serial, 1))
    return first if first is not None and first.key == RESTART_KEY else None


def state_version(tables: MailboxTables, task: Task) -> int:
    """Return the fencing token of the run that wrote the task's state, or 0 for the default."""
    entry = state_entry(tables, task)
    return 0 if entry is None else entry.token


def count_scan(ctx: Context, tables: MailboxTables, task: Task) -> None:
    """Charge the log entry for reading a task's journal with the functions of this module."""
    journal = tables.journals.journals.get(task.serial)
    if journal is not None and (journal.has_messages or served_mailbox(task)):
        ctx.scans_left -= max(0, journal.last - _FREE_ENTRIES)


def receipts(tables: MailboxTables, task: Task) -> list[Receipt]:
    """Return the messages of the turn, without those that it has returned or a fork has copied,
    unless the fork has taken them over."""
    serial, entries = task.serial, tables.journals.entries
    journal = tables.journals.journals.get(serial)
    if journal is None or not journal.has_messages:
        return []
    waits = [(number, entries[serial, number]) for number in journal.waits.values()]
    taken = [(number, one) for number, one in waits if one.detail and mailbox_in(one.signal)]
    if not taken:
        return []
    outcomes = {entries[serial, number].outcome for number in journal.steps.values()}
    found = []
    for number, entry in taken:
        about, mark = json.loads(entry.detail), return_mark(entry.key)
        is_own = entry.token > serial or about.get(TAKEN_OVER_BY) == serial
        if is_own and mark not in outcomes and ref_of(mark) not in outcomes:
            place = mailbox_in(entry.signal), about["subscription"], about["offset"]
            found.append(Receipt(*place, about.get("headers", {}), entry, number))
    return found


def replies(tables: MailboxTables, task: Task) -> list[int]:
    """Return the numbers of the entries in which the turn has answered a message."""
    steps = enumerate(tables.journals.entries.of(task.serial), 1)
    return [number for number, entry in steps if entry.detail.startswith(_OF_A_REPLY)]


def return_mark(received_as: str) -> bytes:
    """Return the outcome of the entry that records the return of a message."""
    return json.dumps(received_as).encode()


def has_acted(tables: MailboxTables, task: Task) -> bool:
    """Return whether the turn has an effect, a send, a board write, an approval, a child or a step
    with an idempotency key, which another instance would repeat. A reply does not count, because
    only the first is delivered."""
    serial = task.serial
    children = tables.tasks.family.children.get(serial)
    if children is not None and children.last() > state_version(tables, task):
        return True
    journal = tables.journals.journals.get(serial)
    return journal is not None and (KEY_READ in journal.steps or has_actions(tables, task))


def has_actions(tables: MailboxTables, task: Task, after: int = 0) -> bool:
    """Return whether a journal has an effect, or a command other than a reply, after an entry."""
    serial, entries = task.serial, tables.journals.entries
    journal = tables.journals.journals[serial]
    if any(entries[serial, at].state != _NOT_DONE for at in journal.effects.values() if at > after):
        return True
    for key, number in journal.steps.items():
        step = entries[serial, number]
        is_command = step.detail and key != RESTART_KEY and not step.is_discarded
        if is_command and number > after and not step.detail.startswith(_OF_A_REPLY):
            return True
    return False


def content_of(tables: MailboxTables, task: Task, entry: Entry) -> int:
    """Return the blob content that an entry points to, or 0 if there is none or it was deleted."""
    value = entry.outcome
    if not (isinstance(value, bytes) and is_pointer(value)):
        return 0
    blob = tables.tasks.blobs.owned.get((task.serial, parse(value).name))
    return DELETED if blob is None else blob.content


def message_in(ctx: Context, tables: MailboxTables, task: Task, entry: Entry) -> Message | None:
    """Return the message that an entry holds, or None if an operator has deleted its blob."""
    about, content = json.loads(entry.detail), content_of(tables, task, entry)
    if is_pointer(entry.outcome) and content == DELETED:
        return None
    key, message_id = about.get("key", ""), about.get("message_id", "")
    headers, wall_ms = labels_of(about.get("headers", {})), about.get("sent_unix_ms", 0)
    return Message(entry.outcome, key, message_id, headers, ctx.now_ms, wall_ms, content)
