"""The format of the keys in a task's journal, for nodes, clients and workers.

A *stored key* is a plain key, or a key followed by `HINT_MARK` and a *hint*. A hint has fields that
end with ";". The first is a *note*, which says what the entry is if it is not a call's outcome.
The hint of an entry about a call is

    NOTE;TOKEN;KIND;NAMED;COUNTS;SITE;BRANCH;FUNCTION;STATE;CLEANUP[.MARKS]

`agentnode.replay.journal.slots` explains those fields. Journals and the rules of the state machine
depend on all of this, so neither a value nor the result of a function may change. Hot paths compare
keys with the constants, which costs no call."""

from __future__ import annotations

import re
from typing import Final

from coord.common.records import NamedTuple

HINT_MARK: Final = "\x1f"

# ---- hints, or their beginnings

FAILED_HINT: Final = "failed;"
CANCELLED_HINT: Final = "cancelled;"
PENDING_HINT: Final = "pending;"  # a wait has begun
DEADLINE_HINT: Final = "deadline;"
DROP_HINT: Final = "drop;"  # a retry repeats the failures that the entry lists
OUTPUT_HINT: Final = "output;"
PATCH_HINT: Final = "patched;"
PATH_HINT: Final = "path;"
PARKED_HINT: Final = "parked;"
RESOLVED_HINT: Final = "resolved;"
RESTART_HINT: Final = "restart;"
UNLOCKED_HINT: Final = "unlocked;"  # followed by the number of the `ctx.lock` block that has ended
OBSERVED_HINT: Final = "observed;"  # of a call that is recorded for readers, and never replayed
OBSERVED_FAILURE_HINT: Final = OBSERVED_HINT + FAILED_HINT  # its outcome is {"error": TEXT}

STRICT_HINT: Final = "!strict"
"""A field of the hints that a run under the strict replay rules writes."""
STRICT_FIELD: Final = f";{STRICT_HINT};"
REQUEST_BRANCH: Final = "request"
"""In such a run, the BRANCH of every call that a command of `agentnode exec` has requested."""

# ---- stored keys, or their beginnings

ASIDE_KEY: Final = "about "
"""Begins the key of an *aside*, in which a worker says more about a call. An aside has the
`OBSERVED_HINT`, so a replay does not take it for a call, and it does not count
toward the journal's limits."""

OUTPUT_KEY: Final = f"output{HINT_MARK}{OUTPUT_HINT}"
"""Begins the stored keys of the entries with durable output: see `coord.v1.StoredOutput`."""
FIRST_OUTPUT_KEY: Final = f"{OUTPUT_KEY}1;1"
RESTARTED_OUTPUT_KEY: Final = f"{OUTPUT_KEY}restart"

UNOBSERVED_KEY: Final = f"signal not observed{HINT_MARK}unobserved;"
"""Followed by `TOKEN;NUMBER`, this key says that the handler has not seen the signal in that entry.
A restart under the same fencing token makes the signal unread again."""

PARKED_KEY: Final = f"parked{HINT_MARK}{PARKED_HINT}"
"""Followed by a fencing token, this key holds a worker's note on why it cannot continue the run."""
RETRY_NOTE_KEY: Final = f"{PARKED_KEY}retry;"  # followed by its number: for a retry from a step
FORESEEN_NOTE_KEY: Final = f"{PARKED_KEY}foreseen;"  # likewise, for a decision in advance

RESOLVED_KEY: Final = f"resolved{HINT_MARK}{RESOLVED_HINT}"
"""Followed by the number of such a note, this key holds an operator's "keep" or "rerun"."""

RESTART_KEY: Final = f"restart{HINT_MARK}{RESTART_HINT}"  # of the first entry after a restart
DROP_KEY: Final = f"failures dropped{HINT_MARK}{DROP_HINT}"
KEY_READ: Final = f"idempotency key read{HINT_MARK}keyed;"  # by a step, which may have paid with it
CONTEXT_READ: Final = f"context read{HINT_MARK}read;"  # followed by the attribute

# ---- parts of stored keys

FAILED_NOTE: Final = HINT_MARK + FAILED_HINT
CANCELLED_NOTE: Final = HINT_MARK + CANCELLED_HINT
FETCH: Final = f"{HINT_MARK}fetch;"  # ends the keys under which workers record fetches from topics
OBSERVED: Final = (HINT_MARK + OBSERVED_HINT, HINT_MARK + OBSERVED_FAILURE_HINT)  # two more endings
INHERITED: Final = f" result{HINT_MARK}inherited;"  # follows "child ID" in the journal of a fork
FORK_TOKEN: Final = b'"fork-'  # begins the token with which a fork replaces a child of its source

CHILD_FOLLOW_UP: Final = re.compile(r"child \S+ (start|wait|outcome|hedge|cancel|timeout) \d+( |$)")
"""Matches the keys of the calls with which a handler submits, awaits or cancels a child."""

ANY_HINT: Final = re.compile(f"{HINT_MARK}[a-z]*;")
SDK_CALL_HINT: Final = re.compile(f"{HINT_MARK}[a-z]*;[0-9]*;(step|effect|wait);")

_KINDS: Final = frozenset({"step", "effect", "wait"})
_CHILD_CALLS: Final = frozenset(
    {"start", "wait", "timeout", "hedge", "outcome", "cancel", "result"}
)
_CALL_FIELDS: Final = 10
_DIGEST_DIGITS: Final = 16
_MAX_DIGITS: Final = 18


class CallHint(NamedTuple):
    """The fields of a call's hint that programs other than workers read."""

    note: str  # such as "failed"; "" for the outcome
    kind: str
    has_key: bool
    site: str = ""
    branch: str = ""
    marks: str = ""


def split_key(stored_key: str) -> tuple[str, str]:
    """Return the key and the hint of a stored key."""
    key, mark, hint = stored_key.rpartition(HINT_MARK)
    return (key, hint) if mark and ";" in hint else (stored_key, "")


def split_digest(stored_key: str) -> tuple[str | None, bytes, str]:
    """Return the text before the digest of a call's data, the digest, and the hint with its mark.
    Without a digest, the first two are None and the whole key."""
    name, separator, hint = stored_key.partition(HINT_MARK)
    digits = name[-_DIGEST_DIGITS:]
    prefix = name[:-_DIGEST_DIGITS]
    if prefix.endswith(":") and not digits.strip("0123456789abcdef"):
        return prefix, bytes.fromhex(digits), separator + hint
    return None, name.encode(), separator + hint


def discarded_key(stored_key: str, number: int) -> str:
    """Return the key that an entry gets when an operator discards it."""
    return f"{stored_key.partition(HINT_MARK)[0]}{HINT_MARK}discarded;{number}"


def is_about_call(stored_key: str) -> bool:
    """Return whether a stored key has the hint of a call."""
    return not _KINDS.isdisjoint(stored_key.partition(HINT_MARK)[2].split(";", 3)[2:3])


def is_open_wait(stored_key: str) -> bool:
    """Return whether an entry only notes that a wait has begun."""
    return stored_key.partition(HINT_MARK)[2].startswith((PENDING_HINT, DEADLINE_HINT))


def child_call_in(stored_key: str) -> tuple[str, str]:
    """Return the child's token or ID in a key and the kind of call, or two empty strings."""
    words = stored_key.partition(HINT_MARK)[0].split(" ", 3)
    is_call = len(words) > 2 and words[0] == "child" and words[2] in _CHILD_CALLS
    return (words[1], words[2]) if is_call else ("", "")


def first_chunk_in(stored_key: str) -> int:
    """Return the number of the first chunk in a key of output, or 0 if that is malformed."""
    digits = stored_key.rpartition(";")[2]
    return int(digits) if digits.isascii() and digits.isdigit() and len(digits) < _MAX_DIGITS else 0


def note_in(hint: str) -> str:
    """Return what an entry says about a call, such as "failed"; empty if it is the outcome."""
    return hint.partition(";")[0]


def kind_in(hint: str) -> str:
    """Return the kind of the call that a hint is about, such as "step", or ""."""
    return "".join(hint.split(";", 3)[2:3])


def is_unnamed_step(hint: str) -> bool:
    """Return whether a hint is that of a step whose key ends with a hash of its arguments."""
    return hint.split(";")[2:4] == ["step", "0"]


def identity_in(key: str, hint: str) -> str:
    """Return the key of an entry about a call without its note and its count."""
    fields = hint.split(";")
    if len(fields) <= 4:
        return key
    name, count = key.removesuffix(f" ({fields[0]})"), fields[4].rpartition(",")[2]
    return name if count == "1" else name.removesuffix(f"#{count}")


def call_hint(hint: str) -> CallHint | None:
    """Return the fields of a hint, or None if it is not about a call."""
    text, _, marks = hint.partition(".")
    fields = text.split(";")
    if len(fields) != _CALL_FIELDS or fields[2] not in _KINDS:
        return None
    note, _, kind, named, _, site, branch = fields[:7]
    return CallHint(note, kind, named == "1", site, branch, marks)
