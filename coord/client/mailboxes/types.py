"""Types for mailboxes."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import field
from typing import Any, Final

from coord.client.transport.errors import TaskFailedError
from coord.common.records import dataclass

TOPIC_PREFIX: Final = "mailbox/"
SUBSCRIPTION: Final = "mailbox"
"""A mailbox is a topic with this prefix, and this subscription of it."""

MAILBOX_LABEL: Final = "mailbox"
"""The label that names the mailbox of a task which a message has started."""

MAILBOX_SIGNAL: Final = "$mailbox:"
REPLY_SIGNAL: Final = "$reply:"
FAILED_REPLY_SIGNAL: Final = "$reply:failed:"
"""Followed by a mailbox or the ID of a request, these name what a suspended task waits for."""

SENDER: Final = "sender"
REQUEST_ID: Final = "request-id"
MAX_NAME_BYTES: Final = 200


@dataclass(frozen=True, slots=True)
class MailboxMessage:
    """A message from a mailbox, or the reply to a request. `sender` is the name that its sender
    gave. `request_id` is 0 unless the sender waits for a reply."""

    mailbox: str
    value: bytes
    offset: int = 0
    sender: str = ""
    message_id: str = ""
    request_id: int = 0
    sent_unix_ms: int = 0

    def json(self) -> Any:
        """Return the value decoded from JSON."""
        return json.loads(self.value)


@dataclass(frozen=True, slots=True)
class MailboxInfo:
    """A mailbox: its `unread` messages and the age of the oldest, the number of suspended tasks
    `waiting` for it, the unfinished task of its agent or "", and the number of `dead_letters`.
    `blocked` says why its agent may not run or why the mailbox is held, or is "".
    If the agent is paused, `paused_task_id` is
    the task to resume."""

    name: str
    unread: int
    oldest_ms: int
    waiting: int
    task_id: str
    dead_letters: int = 0
    blocked: str = ""
    paused_task_id: str = field(default="", compare=False, repr=False)


@dataclass(frozen=True, slots=True)
class MailboxAgent:
    """The task that a message to the mailbox `name` or `name/KEY` starts. `author` is the user
    who declared it. `blocked` says why that user's current rights do not let it run, or is ""."""

    name: str
    queue: str
    type: str
    author: str = field(default="", compare=False)
    blocked: str = ""


def request_id_in(headers: Mapping[str, str]) -> int:
    """Return the ID of the request that a message makes, or 0."""
    text = headers.get(REQUEST_ID, "")
    return int(text) if text.isascii() and text.isdigit() and len(text) < 20 else 0


def request_failure(mailbox: str, facts: Mapping[str, str]) -> TaskFailedError:
    """Return the error for a request whose receiver has died or was cancelled."""
    task_id, state, error = facts["task_id"], facts["state"], facts.get("last_error", "")
    text = (
        f"the request to mailbox {mailbox!r} failed, because task {task_id} is {state.lower()}: "
        f"{error or 'no error reported'}"
    )
    return TaskFailedError(text, task_id=task_id, state=state, last_error=error)


def check_mailbox(name: object) -> str:
    """Return the name of a mailbox. Raises TypeError or ValueError if it cannot be one."""
    if not isinstance(name, str):
        raise TypeError(f"the name of a mailbox must be a string, not {type(name).__name__}")
    if not 0 < len(name.encode()) <= MAX_NAME_BYTES:
        raise ValueError(f"the name of a mailbox must have 1 to {MAX_NAME_BYTES} bytes")
    return name
