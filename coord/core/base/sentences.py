"""The text of refusals. It is made from the reason and its values where a refusal is shown, and is
not stored.

Up to feature level 1, kept replies contained the text and fewer values, and digests covered both.
At those levels the state machine converts a refusal to that earlier form. So before you reword
a refusal that existed then, copy its text to `coord.core.base.stored_texts`."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from coord.core.base.refusal import Metadata, Reason, Rejected
from coord.core.base.stored_texts import LEVEL_1_SENTENCES, shown_message

Values = Mapping[str, str]
Sentence = Callable[[Values], str]
"""A function that returns the text of a refusal, given its metadata."""

Earlier = Callable[[Metadata], Metadata]
"""A function that converts the current metadata of a refusal to the metadata that builds without
level 2 keep."""

_OWNERS: Final = {"queue": "the queue", "session": "the session"}
_OF_MANY: Final = {"tasks": "tasks (finished ones included)"}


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
    owner = _OWNERS.get(values["owner"]) or f"{named} {values['name']!a}"
    return (
        f"{owner} has {values['used']} {_OF_MANY.get(of, of)}, which is its share of the "
        f"cluster-wide limit of {limit}: a single owner may hold at most nine times the remaining "
        "capacity"
    )


def _stale_token(values: Values) -> str:
    what = f"lock {values['lock']!a}" if "lock" in values else f"task {values['task_id']}"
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
            return shown_message(rejected)
        shown = [
            (name, text.lower() if name == "state" else text) for name, text in rejected.metadata
        ]
        values = dict(shown)
        return self._sentences[_case_in(self._sentences, rejected.reason, values)](values)

    def shown_metadata(self, rejected: Rejected) -> dict[str, str]:
        """Return the metadata that a caller receives. It includes what was kept beside the text
        before level 2."""
        return {**dict(self._earlier_metadata(rejected)), **dict(rejected.metadata)}

    def before_level_2(self, rejected: Rejected) -> Rejected:
        """Return the refusal in the form in which it is kept and digested up to level 1."""
        if rejected.message:
            return rejected
        values = dict(rejected.metadata)
        case = _case_in(self._sentences, rejected.reason, values)
        sentence = LEVEL_1_SENTENCES.get(case) or self._sentences[case]
        return Rejected(rejected.reason, sentence(values), self._earlier_metadata(rejected))

    def _earlier_metadata(self, rejected: Rejected) -> Metadata:
        metadata = rejected.metadata
        earlier = self._earlier.get(_case_in(self._earlier, rejected.reason, dict(metadata)))
        return metadata if earlier is None or rejected.message else earlier(metadata)


def _case_in(known: Mapping[Case, object], reason: Reason, values: Values) -> Case:
    """Return the special case of a refusal, if there is one, and otherwise only its reason."""
    special = (reason, values.get("of", ""))
    return special if special in known else reason
