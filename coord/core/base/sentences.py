"""The text of refusals, and the phrases that messages share.

The text is made from the reason and its values where a refusal is shown, and is not stored. Only
the levels below REASONS_LEVEL store it: read `coord.core.legacy` before you reword an old refusal.

The messages of bounds checks are part of the replies that every build must reproduce from a log.
To reword one that was released, add it to `_ENDINGS`.

A text that is only shown quotes a name with `repr`, which keeps letters and escapes what is
invisible. But `repr` follows the Unicode version of the node's Python. So a text that every node
must reproduce quotes with `ascii`, and `with_letters` restores its letters."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from coord.core.base.levels import READABLE_NAMES_LEVEL
from coord.core.base.refusal import Metadata, Reason, Rejected

Values = Mapping[str, str]
Sentence = Callable[[Values], str]
"""A function that returns the text of a refusal, given its metadata."""

Earlier = Callable[[Metadata], Metadata]
"""A function that converts the current metadata of a refusal to the metadata that is kept below
REASONS_LEVEL."""

_OWNERS: Final = {"queue": "the queue", "session": "the session"}
_OF_MANY: Final = {"tasks": "tasks (finished ones included)"}
_UNITS: Final = (("days", 86_400_000), ("h", 3_600_000), ("min", 60_000))


def _session_not_found(values: Values) -> str:
    session_id = values["session_id"]
    return f"session {session_id} is not open: it was closed, it expired, or it never existed"


def _invalid(values: Values) -> str:
    return f"{values['doing']} needs a session: {values['field']} is 0"


def _limit_exceeded(values: Values) -> str:
    of, limit = values["of"].replace("_", " "), values["limit"]
    if "owner" not in values:
        return f"at most {limit} {of} are allowed"
    named = "user" if values["owner"] == "user" else "client name"
    owner = _OWNERS.get(values["owner"]) or f"{named} {values['name']!r}"
    return (
        f"{owner} has {values['used']} {_OF_MANY.get(of, of)}, which is its share of the "
        f"cluster-wide limit of {limit}: a single owner may hold at most nine times the remaining "
        "capacity"
    )


def _stale_token(values: Values) -> str:
    what = f"lock {values['lock']!r}" if "lock" in values else f"task {values['task_id']}"
    current = values["current"] if values["current"] != "0" else "none"
    return f"{what}: fencing token {values['presented']} is stale (current token: {current})"


def without(*names: str) -> Earlier:
    """Return a function that removes these names from the metadata, because the earlier form lacked
    them."""

    def earlier(metadata: Metadata) -> Metadata:
        return tuple([pair for pair in metadata if pair[0] not in names])

    return earlier


Case = Reason | tuple[Reason, str]
"""The key for a text: the reason alone, or the reason and the name of what is limited."""

SENTENCES: Final[Mapping[Case, Sentence]] = {
    Reason.SESSION_NOT_FOUND: _session_not_found,
    Reason.INVALID_ARGUMENT: _invalid,
    Reason.LIMIT_EXCEEDED: _limit_exceeded,
    Reason.STALE_FENCING_TOKEN: _stale_token,
}

EARLIER: Final[Mapping[Case, Earlier]] = {
    Reason.INVALID_ARGUMENT: without("doing"),
    Reason.LIMIT_EXCEEDED: without("of", "owner", "name"),
    Reason.STALE_FENCING_TOKEN: without("presented", "lock", "task_id"),
}


class Wording:
    """The texts of refusals of all domains."""

    __slots__ = ("_earlier", "_sentences")

    def __init__(self) -> None:
        self._sentences: dict[Case, Sentence] = dict(SENTENCES)
        self._earlier: dict[Case, Earlier] = dict(EARLIER)

    def add(self, sentences: Mapping[Case, Sentence], earlier: Mapping[Case, Earlier]) -> None:
        """Add the texts of one domain, for refusals that only it gives."""
        self._sentences.update(sentences)
        self._earlier.update(earlier)

    def text_of(self, rejected: Rejected) -> str:
        """Return the text of a refusal, with states in lower case. A command that is refused before
        it reaches a handler already has its message."""
        if rejected.message:
            return with_letters(_shown_message(rejected))
        shown = [
            (name, text.lower() if name == "state" else text) for name, text in rejected.metadata
        ]
        values = dict(shown)
        return self._sentences[_case_in(self._sentences, rejected.reason, values)](values)

    def shown_metadata(self, rejected: Rejected) -> dict[str, str]:
        """Return the metadata that a caller receives. It includes what was kept beside the text
        below REASONS_LEVEL."""
        return {**dict(self._earlier_metadata(rejected)), **dict(rejected.metadata)}

    def with_text(self, rejected: Rejected, stored: Mapping[Case, Sentence]) -> Rejected:
        """Return the refusal in the form in which it is kept and digested below REASONS_LEVEL.
        `stored` has the texts that differ from today's."""
        if rejected.message:
            return rejected
        values = dict(rejected.metadata)
        case = _case_in(self._sentences, rejected.reason, values)
        sentence = stored.get(case) or self._sentences[case]
        return Rejected(rejected.reason, sentence(values), self._earlier_metadata(rejected))

    def _earlier_metadata(self, rejected: Rejected) -> Metadata:
        metadata = rejected.metadata
        earlier = self._earlier.get(_case_in(self._earlier, rejected.reason, dict(metadata)))
        return metadata if earlier is None or rejected.message else earlier(metadata)


def _case_in(known: Mapping[Case, object], reason: Reason, values: Values) -> Case:
    """Return the special case of a refusal, if there is one, and otherwise only its reason."""
    special = (reason, values.get("of", ""))
    return special if special in known else reason


# Messages of bounds checks, by how they end. A name that the caller chose is always quoted, so it
# cannot be mistaken for one of these endings.
_ENDINGS: Final = {
    "end must come after first: it is the first name behind the rule": (
        "end must sort after first: the range includes first and excludes end"
    ),
    "a token is for one of: a login, a task, a node": (
        "a token must be for exactly one of a login, a task or a node"
    ),
    "a join token is for a node, so it has neither a user nor roles": (
        "a join token is for a node and cannot have a user or roles"
    ),
    "only a step and an effect that is done have an outcome": (
        "only a step or a completed effect can have an outcome"
    ),
    "is 0, which lets nothing through for ever: pause the limit": (
        "must not be 0, which would block tasks forever: pause the limit instead"
    ),
    "a limit with a budget has neither slots nor a rate: use another": (
        "a limit with a budget cannot also have slots or a rate: use a separate limit"
    ),
    "concurrency_key and concurrency_limit go together": (
        "concurrency_key and concurrency_limit must be set together"
    ),
    "a gang may differ in payload, idempotency_key and labels only": (
        "the tasks of a gang may differ only in payload, idempotency_key and labels"
    ),
    "tasks of a gang begin on any workers, so they have no affinity_key": (
        "the tasks of a gang cannot have an affinity_key, because they may start on any worker"
    ),
    "tasks of a gang have the concurrency strategy QUEUE": (
        "the tasks of a gang must use the concurrency strategy QUEUE"
    ),
    "tasks with one concurrency_key could never begin": (
        "tasks with one concurrency_key could never start"
    ),
    "a wait needs the name of a signal, or a time": "a wait needs a signal name or a time",
    "it tells a repeat from a new one": "it is used to deduplicate signals",
    "the name of a node has no slash": "a node name must not contain a slash",
    "args is the whole input already": "args already defines the whole input",
    "only a map has an item": "item can only be used in a map",
    "is no kind of edge": "is not a valid edge type",
    ": a task of a workflow has none: its node says what it works on": (
        " cannot be set on a workflow task: the node provides it"
    ),
    "only waits may go on without an answer": "only a wait can continue after a timeout",
    "signals, each once": "signals are allowed, without duplicates",
    "only approvals have a default answer": "only an approval can have a default answer",
    "only tasks and workflows are done once for each item": (
        "only a task or a workflow can be mapped over items"
    ),
    "a workflow takes one item": "a child workflow takes one item at a time",
    "a map has neither a loop nor args: each task gets its item": (
        "a map cannot have a loop or args, because each task receives its item"
    ),
    "it tells a repeat from a new signal": "it is used to deduplicate signals",
    "commit.releases names a lock twice": "commit.releases contains a duplicate lock",
}


def _shown_message(rejected: Rejected) -> str:
    """Return the message of a refusal that carries its own, in today's wording. The state machine
    returns such a message at every level, so all builds must produce the same one."""
    first = dict(rejected.metadata).get("acked_below")
    if rejected.reason is Reason.SEQUENCE_FORGOTTEN and first is not None:
        return f"the reply to this request was discarded; replies are kept from sequence {first} on"
    before, found, allowed = rejected.message.rpartition("; allowed is ")
    if found and allowed[-1:].isdigit():  # a range, not a name that the caller chose
        return f"{before}; allowed values are {allowed}"
    for ending, shown in _ENDINGS.items():
        if rejected.message.endswith(ending):
            return rejected.message.removesuffix(ending) + shown
    return rejected.message


_ESCAPE_DIGITS: Final = {"x": 2, "u": 4, "U": 8}
# Controls, marks of the writing direction, invisible characters and spaces, surrogates and private
# use, as inclusive ranges. Stored texts depend on them, so they must not change.
_KEPT_ESCAPED: Final = (
    *((0, 0xA0), (0xAD, 0xAD), (0x61C, 0x61C), (0x1680, 0x1680), (0x180E, 0x180E)),
    *((0x2000, 0x200F), (0x2028, 0x202F), (0x205F, 0x206F), (0x3000, 0x3000), (0xD800, 0xF8FF)),
    *((0xFEFF, 0xFEFF), (0xFFF0, 0xFFFF), (0xE0000, 0xFFFFFFFF)),
)


def with_letters(text: str) -> str:
    """Return a text whose names were quoted with `ascii`, with their visible characters restored.
    It must contain no unquoted text of a user, whose backslashes could look like escapes."""
    parts = [part.split("\\") for part in text.split(r"\\")]  # that is an escaped backslash
    return r"\\".join([first + "".join(map(_restored, rest)) for first, *rest in parts])


def _restored(rest: str) -> str:
    """Return a backslash and the text after it, with a visible character instead of its escape."""
    length = _ESCAPE_DIGITS.get(rest[:1], 0)
    digits = rest[1 : 1 + length]
    is_code = 0 < length == len(digits) and set(digits) <= set("0123456789abcdef")
    code = int(digits, 16) if is_code else 0
    if any(low <= code <= high for low, high in _KEPT_ESCAPED):
        return "\\" + rest
    return chr(code) + rest[1 + length :]


def stored_text(level: int, text: str) -> str:
    """Return a text for `with_letters` in the form that the state stores at a feature level."""
    return with_letters(text) if level >= READABLE_NAMES_LEVEL else text


def duration_text(ms: int) -> str:
    """Return a duration rounded for a reader: "750 ms", "2.5 s", "50 s", "15 min", "3 days"."""
    if ms < 1_000:
        return f"{ms} ms"
    if ms < 10_000:
        whole, tenths = divmod((ms + 50) // 100, 10)
        return f"{whole}.{tenths} s" if tenths else f"{whole} s"
    for unit, size in _UNITS:
        if ms >= 2 * size:
            return f"{(ms + size // 2) // size} {unit}"
    return f"{(ms + 500) // 1_000} s"


def time_left_text(ms: int) -> str:
    """Like `duration_text`, but round down, for the time that a reader has left to act."""
    small = 1 if ms < 1_000 else 100 if ms < 10_000 else 1_000
    step = next((size for _, size in _UNITS if ms >= 2 * size), small)
    return duration_text(ms - ms % step)


def counted(count: int, noun: str) -> str:
    """Return a count with its noun, which must have a regular plural: "1 task", "2 tasks"."""
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"
