"""The journal entries that say which files a run's steps have left.

A *commit* is an aside that names a stored tree and its *members*: the outcomes of the steps that
have changed the files. It is written before them, and counts only while they do. So the write of
the outcomes is what commits the files, and whatever discards an outcome takes back its changes."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from coord.client.files.errors import damaged
from coord.client.journal_types import JournalEntry, JournalState, JournalWrite, is_aside
from coord.common.journal_keys import ASIDE_KEY, HINT_MARK, OBSERVED_HINT

_OF_STEPS: Final = f"{ASIDE_KEY}step files: "
_OF_EFFECTS: Final = f"{ASIDE_KEY}effect files: "  # a fork copies these from the whole journal


class Member(NamedTuple):
    """An outcome, by its stored key. For a failure, `changed` has the paths that only its step has
    changed, or is None if these are unknown. `is_in_graph` is true for a step of a graph's node."""

    key: str
    is_effect: bool = False
    is_failure: bool = False
    is_nested: bool = False
    changed: list[str] | None = None
    is_in_graph: bool = False
    is_cleanup: bool = False  # the handler made the step while it was handling an exception


class Commit(NamedTuple):
    """`workspace` is "" for the run's own. `parent` is the tree before the change, and `basis`
    stands for the earlier commits that counted at the time. A commit without members records the
    tree with which a worker has continued: some earlier ones no longer counted, or it has corrected
    the paths in files."""

    workspace: str
    tree: str
    parent: str
    basis: str
    members: list[Member]
    fencing_token: int
    number: int = 0  # of its entry

    def item(self, count: int) -> JournalWrite:
        """Return the item that writes it. `count` is unique under its fencing token."""
        about = _OF_EFFECTS if any(one.is_effect for one in self.members) else _OF_STEPS
        key = f"{about}commit {count} {self.fencing_token}{HINT_MARK}{OBSERVED_HINT}"
        fields = {name: getattr(self, name) for name in ("workspace", "tree", "parent", "basis")}
        content = {**fields, "members": [one._asdict() for one in self.members]}
        return JournalWrite(JournalState.STEP, key, json.dumps(content).encode())


def is_commit(entry: JournalEntry) -> bool:
    """Return whether an entry is a commit, even if it was read without its outcome."""
    return entry.key.startswith((_OF_STEPS, _OF_EFFECTS)) and is_aside(entry)


def commits_in(entries: Iterable[JournalEntry]) -> list[Commit]:
    """Return the commits of a journal that was read with its outcomes."""
    found = []
    for entry in filter(is_commit, entries):
        try:
            fields = json.loads(entry.outcome)
            fields["members"] = [Member(**one) for one in fields["members"]]
            found.append(Commit(**fields, fencing_token=entry.fencing_token, number=entry.number))
        except ValueError, LookupError, TypeError:
            raise damaged(f"journal entry {entry.number} does not describe them") from None
    return found


class Outcomes:
    """Finds the entries of members."""

    def __init__(self, entries: Iterable[JournalEntry]) -> None:
        self._entries = {(one.stored_key, one.state, one.fencing_token): one for one in entries}

    def of(self, commit: Commit, member: Member) -> JournalEntry | None:
        """Return None if the outcome was never written, was discarded, or is not in a fork."""
        is_done = member.is_effect and not member.is_failure
        state = JournalState.EFFECT_DONE if is_done else JournalState.STEP
        return self._entries.get((member.key, state, commit.fencing_token))

    def all_of(self, commit: Commit) -> list[JournalEntry]:
        """Return the entries of those members that have one."""
        return [entry for one in commit.members if (entry := self.of(commit, one)) is not None]


def left_by_graph(entries: Sequence[JournalEntry]) -> list[Commit]:
    """Return the commits that count, and have the changes of a graph's node."""
    outcomes = Outcomes(entries)
    return [
        commit
        for commit in commits_in(entries)
        if any(one.is_in_graph for one in commit.members)
        and all(outcomes.of(commit, one) for one in commit.members)
    ]
