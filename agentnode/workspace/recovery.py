"""Which tree a run's journal stands for.

Usually that is the tree of the last commit. If an outcome no longer counts, because its step is
repeated or was discarded, the tree is built again without that step's changes."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from typing import Final, NamedTuple, Protocol

from agentnode.base.ports import JournalEntry
from agentnode.replay.journal.history import History
from agentnode.replay.journal.marks import digest
from coord.client.files.commits import Commit, Member, Outcomes, commits_in
from coord.client.files.manifests import derive_tree, load_tree
from coord.client.files.tree import Blobs, Changes, Entry, Tree, diff, is_same, parents_of

_INSEPARABLE: Final = (
    "step {gone!r} runs again, but the files of entry {commit} have its changes together with"
    " those of {kept}, which ran at the same time. --keep repeats the step on the files that it"
    " left, and --rerun repeats the other steps too"
)
_OVERWRITTEN: Final = (
    "{kept} has changed {path!r} after a step that now runs again, so the file cannot be taken"
    " back. --keep continues with the file of entry {commit}, and --rerun repeats the later steps"
)


class ConflictError(Exception):
    """The run cannot continue without an operator, who can rerun it from `entry`."""

    def __init__(self, reason: str, entry: JournalEntry | None = None) -> None:
        super().__init__(reason)
        self.entry = entry


class RecordedRun(Protocol):
    """The part of `Run` that a recovery reads."""

    entries: Sequence[JournalEntry]
    history: History

    def is_kept(self, reason: str) -> bool: ...


class _Replayed(NamedTuple):
    """A commit whose own tree cannot be used, with the members that count and those that do not."""

    commit: Commit
    kept: list[JournalEntry]
    gone: list[Member]


def next_basis(basis: str, commit: Commit, gone: Sequence[Member] = ()) -> str:
    """Return the `Commit.basis` after a commit."""
    keys = [one.key for one in commit.members], [one.key for one in gone]
    return digest(f"{basis} {commit.fencing_token} {commit.tree} {keys}", 16)


class Recovery:
    """What earlier executions have left of one workspace."""

    def __init__(self, run: RecordedRun, workspace: str) -> None:
        self._run = run
        self._start = self.basis = self.last_tree = ""
        self._replayed: list[_Replayed] = []
        self.unfinished_effects: set[str] = set()  # they may still be recorded, without a lease
        self.trees: set[str] = set()  # of the commits that count
        self.is_imported = False  # the last change has replaced the files by a stored tree
        commits = [one for one in commits_in(run.entries) if one.workspace == workspace]
        outcomes = Outcomes(run.entries if commits else ())
        for commit in commits:
            self._read(commit, outcomes)
            self.last_tree = commit.tree

    def _read(self, commit: Commit, outcomes: Outcomes) -> None:
        kept, gone = [], []
        for member in commit.members:
            entry = outcomes.of(commit, member)
            if entry is None or (
                member.is_failure and member.key not in self._run.history.failures
            ):
                gone.append(member)
            else:
                kept.append(entry)
        self.unfinished_effects.update(one.key for one in gone if one.is_effect)
        if gone and not kept:
            return
        self.trees.add(commit.tree)
        if commit.basis == self.basis and all(one.changed == [] for one in gone):
            self._start, self._replayed = commit.tree, []
        elif kept:
            self._replayed.append(_Replayed(commit, sorted(kept), gone))
        if kept:
            self.is_imported = kept[0].key.startswith(("ctx.workspace.", "ctx.restore_files"))
            self.basis = next_basis(self.basis, commit, gone)

    @property
    def is_rebuilt(self) -> bool:
        """False if a stored tree is the answer, so that `tree` cannot find a conflict."""
        return bool(self._replayed)

    async def tree(self, blobs: Blobs) -> Tree:
        """Raises ConflictError if changes cannot be taken back."""
        tree = await load_tree(blobs, self._start)
        for replayed in self._replayed:
            commit = replayed.commit
            old, new = await load_tree(blobs, commit.parent), await load_tree(blobs, commit.tree)
            changes = diff(old, new)
            for path in undoing(old, new, self._undone(replayed).__contains__):
                del changes[path]
            self._check_overlap(replayed, changes, old, tree)
            tree = await derive_tree(blobs, tree, with_parents(changes, tree, new))
        return tree

    def _undone(self, replayed: _Replayed) -> Collection[str]:
        commit, kept, gone = replayed
        if unknown := [one for one in gone if one.changed is None]:
            name = unknown[0].key.partition("\x1f")[0].removesuffix(" (failed)")
            values = {"gone": _name(name), "commit": commit.number, "kept": _described(kept[0])}
            self._object(_INSEPARABLE.format(**values), kept[0])
        return {path for one in gone for path in one.changed or ()}

    def _check_overlap(self, replayed: _Replayed, changes: Changes, old: Tree, tree: Tree) -> None:
        for path in sorted(changes):
            present = tree.entries.get(path)
            if not is_same(present, old.entries.get(path)):
                entry, number = replayed.kept[0], replayed.commit.number
                reason = _OVERWRITTEN.format(kept=_described(entry), path=path, commit=number)
                self._object(reason, entry)
                return

    def _object(self, reason: str, entry: JournalEntry) -> None:
        if not self._run.is_kept(reason):
            raise ConflictError(reason, entry)


def undoing(old: Tree, new: Tree, is_undone: Callable[[str], bool]) -> Changes:
    """Return the changes that take some paths of `new` back to `old`. A new directory stays if it
    has other content."""
    changes = diff(old, new)
    undone = set(filter(is_undone, changes))
    for path, entry in changes.items():
        if entry is not None and path not in undone:
            undone.difference_update(parents_of(path))
    return {path: old.entries.get(path) for path in undone}


def with_parents(changes: Changes, tree: Tree, source: Tree) -> Changes:
    """Return changes from `source` together with what they need to fit into `tree`: the missing
    directories above an entry, and the removal of everything below one that is no directory."""
    found = dict(changes)
    for path in [one for one, entry in changes.items() if entry is not None]:
        for parent in parents_of(path):
            if not is_directory(found.get(parent, tree.entries.get(parent))):
                found[parent] = source.entries[parent]
    ends = {path for path, entry in found.items() if not is_directory(entry)}
    found.update({path: None for path in tree.entries if not ends.isdisjoint(parents_of(path))})
    return found


def is_directory(entry: Entry | None) -> bool:
    return entry is not None and entry.kind == "directory"


def _name(key: str) -> str:
    return key.rpartition(":")[0] or key


def _described(entry: JournalEntry) -> str:
    return f"{_name(entry.key)!r} of entry {entry.number}"
