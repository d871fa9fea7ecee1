"""The paths of a run's workspaces, and how to find them in texts.

A workspace's root is BASE/DIRECTORY/LEAF. The journal records the directory's name, so the path
stays the same. It changes under another base, in a fork, and while an earlier execution still uses
it, although steps get it as an argument and return it in their output. So the name ends with the
length and a checksum of the base, by which any process can find the whole path in a text."""

from __future__ import annotations

import functools
import hashlib
import json
import os
import re
import secrets
import sys
import tempfile
import zlib
from collections.abc import Callable, Sequence
from pathlib import PosixPath, PurePath
from typing import Any, Final, NamedTuple

from agentnode.base.ports import ClaimedTask, JournalEntry, JournalState, JournalWrite
from agentnode.errors import PermanentError
from agentnode.interpreter.stack import calling_module
from agentnode.replay.journal.project_paths import ProjectPaths, project_paths, spelled_in
from coord.common.findings import Move
from coord.common.journal_keys import ASIDE_KEY, HINT_MARK, OBSERVED_HINT

BASE_VARIABLE: Final = "AGENTNODE_WORKSPACE_DIR"
MARK: Final = "coord-ws-"
MARK_BYTES: Final = MARK.encode()
NAME: Final = re.compile(MARK + r"([0-9a-f]{24})([0-9a-f]{3})([0-9a-f]{4})")
_ROOT: Final = re.compile(NAME.pattern + "/(files|[0-9a-f]{16})")
_BASE_MARK: Final = re.compile(r" base (\w+) ")  # in the key of a record, except in older journals
_BEFORE_LEAF: Final = re.compile(NAME.pattern + "(?:(?=/(files|[0-9a-f]{16})))?")
_RECORD_KEY: Final = f"{ASIDE_KEY}the workspace: directory "
LOOK_EVENT: Final = "agentnode.workspace.look"
_STAND_IN: Final = "<workspace>"
_MAX_BASE_CHARS: Final = 1_000
_PLAIN: Final = re.compile(r"""[^\\'"]+""")  # together with ASCII, neither JSON nor repr escapes it

_Replacement = Callable[[re.Match[str]], str | None]
"""Returns the path that replaces a match and the base before it."""

original_folders: Final[dict[re.Pattern[str], str]] = {}
"""In the process of a pinned release: its unpacked folders, and where they were when it ran."""
outcome_filters: Final[list[Callable[[bytes], bytes]]] = []
"""In such a process: what puts the present paths of its files into a recorded outcome."""


def _report(path: PosixPath) -> None:
    if MARK in str(path.parent.parent):  # the root itself always exists
        sys.audit(LOOK_EVENT, str(path))


def _reporting(method: Callable[..., object]) -> Any:
    @functools.wraps(method)
    def report(path: PosixPath, **options: bool) -> object:
        _report(path)
        return method(path, **options)

    return report


class WorkspacePath(PosixPath):
    """Python has no audit event for `stat`, so these paths raise one when they are tested."""

    exists = _reporting(PosixPath.exists)
    is_dir = _reporting(PosixPath.is_dir)
    is_file = _reporting(PosixPath.is_file)
    is_symlink = _reporting(PosixPath.is_symlink)
    stat = _reporting(PosixPath.stat)

    def __fspath__(self) -> str:
        """Of the functions in `os.path`, those that look at a file are in `genericpath`."""
        if calling_module() == "genericpath":
            _report(self)
        return str(self)

    def __repr__(self) -> str:
        """A path that comes back from the journal is a plain one, and must look the same."""
        return repr(PosixPath(self))


def base_directory() -> str:
    """Return the directory for the workspaces of this worker, which may not exist yet."""
    if not hasattr(os, "getuid"):
        raise PermanentError("ctx.workspace needs Linux or macOS: on Windows, use WSL")
    default = f"{tempfile.gettempdir()}/coord-workspaces-{os.getuid()}"
    base = os.path.realpath(
        os.path.expanduser(os.environ.get(BASE_VARIABLE, "").strip() or default)
    )
    is_plain = base.isascii() and base.isprintable() and _PLAIN.fullmatch(base)
    if not is_plain or len(base) > _MAX_BASE_CHARS:
        raise PermanentError(
            f"workspaces cannot be kept in {base!r:.200}: set {BASE_VARIABLE} to a shorter path of"
            " ASCII characters, without quotes or backslashes"
        )
    return base


def leaf_of(workspace: str) -> str:
    """Return the last part of a workspace's root. The run's own workspace has the name ""."""
    return hashlib.sha256(workspace.encode()).hexdigest()[:16] if workspace else "files"


class _Place(NamedTuple):
    """What a record says: which task has used which directory. `base` stands for the base
    directory, and is empty if the record does not say."""

    task_id: str
    identity: str
    base: str


class Directories:
    """The directory of each of a run's workspaces, by its leaf. Its ID is derived from the
    workspace's name, or else is unique and begins with the fencing token that first used it."""

    def __init__(self, claim: ClaimedTask, namespace: Callable[[], str]) -> None:
        self._claim, self._namespace = claim, namespace
        self._ids: dict[str, str] = {}
        self._recorded: dict[str, _Place] = {}
        self._moves: set[Move] = set()  # that the journal has
        self._new: set[str] = set()  # leaves
        self._leaves: dict[str, str] = {}  # by ID, also of earlier executions and a fork's source
        self._tokens = {claim.fencing_token}

    def load(self, entries: Sequence[JournalEntry]) -> list[JournalEntry]:
        """Read the journal, and return it with this execution's paths in its JSON outcomes."""
        for adjust in outcome_filters:
            entries = [one._replace(outcome=adjust(one.outcome)) for one in entries]
        tokens = {one.fencing_token for one in entries}
        self._tokens |= tokens
        for entry in [one for one in entries if one.key.startswith(_RECORD_KEY)]:
            task_id, leaf, identity = json.loads(entry.outcome)
            self._leaves[identity] = leaf
            if identity:
                base = _BASE_MARK.search(entry.key)
                self._recorded[leaf] = _Place(task_id, identity, base[1] if base else "")
            if task_id == self._claim.task_id and identity:
                self._ids[leaf] = identity
            elif not identity and entry.fencing_token == max(tokens):
                self.renew(leaf)
        if self._recorded:
            keys = {one.stored_key for one in entries}
            self._moves = {one for one in Move if one.key in keys}
        return [
            one._replace(outcome=_in_bytes(one.outcome, _BEFORE_LEAF, self._current))
            if MARK_BYTES in one.outcome and one.outcome[:1] in b'"[{'
            else one
            for one in entries
        ]

    @functools.cached_property
    def base(self) -> str:
        return base_directory().rstrip("/") + "/"

    def path(self, leaf: str) -> str:
        if leaf not in self._ids and leaf != leaf_of(""):
            owner = f"{self._claim.cluster_id} {self._namespace()} {leaf}"
            self._ids[leaf] = hashlib.sha256(owner.encode()).hexdigest()[:24]
        elif leaf not in self._ids:
            self.renew(leaf)
        self._leaves[self._ids[leaf]] = leaf
        return f"{self.base}{MARK}{self._ids[leaf]}{self._base_mark}"

    @property
    def _base_mark(self) -> str:
        return f"{len(self.base):03x}{_checksum(self.base)}"

    def renew(self, leaf: str) -> None:
        """Choose a directory that no other execution has had."""
        self._ids[leaf] = f"{self._claim.fencing_token:016x}{secrets.token_hex(4)}"
        self._new.add(leaf)

    def is_new(self, leaf: str) -> bool:
        return leaf in self._new

    def move_of(self, leaf: str) -> Move | None:
        """Return why the path differs from the one that was recorded last, if it does."""
        if (earlier := self._recorded.get(leaf)) is None:
            return None
        if earlier.base not in ("", self._base_mark):
            return Move.BASE
        if earlier.identity == self._ids[leaf]:
            return None
        return Move.IN_USE if earlier.task_id == self._claim.task_id else Move.COPIED

    @property
    def has_moved(self) -> bool:
        """True if the journal notes a change of a path."""
        return bool(self._moves)

    def note_move(self, move: Move) -> JournalWrite | None:
        """Return the item that notes a change of a path, unless the journal has one like it."""
        is_needed = move not in self._moves
        self._moves.add(move)
        return JournalWrite(JournalState.STEP, move.key, b"null") if is_needed else None

    def record(self, leaf: str) -> JournalWrite | None:
        """Return the item that has later executions use the same directory, if they need one."""
        place = _Place(self._claim.task_id, self._ids[leaf], self._base_mark)
        earlier, self._recorded[leaf] = self._recorded.get(leaf), place
        return None if earlier == place else self._item(leaf, place.identity, f" base {place.base}")

    def request_move(self, leaf: str) -> JournalWrite:
        """Return the item that has the next execution `renew` a directory. If that one is parked
        because of the new path, later ones return to the old path."""
        return self._item(leaf, "")

    def _item(self, leaf: str, identity: str, base: str = "") -> JournalWrite:
        claim, name = self._claim, (identity or leaf) + base
        key = f"{_RECORD_KEY}{name} {claim.fencing_token}{HINT_MARK}{OBSERVED_HINT}"
        content = json.dumps([claim.task_id, leaf, identity]).encode()
        return JournalWrite(JournalState.STEP, key, content)

    def is_foreign(self, path: str) -> bool:
        """Return whether a path is in the directory of another execution."""
        return bool(NAME.search(path)) and not any(self.path(one) in path for one in [*self._ids])

    def relocated(self, data: bytes, imported_into: str) -> bytes:
        """Return a file's content with this execution's paths. If it has come from another run, the
        paths of that run meant the workspace with the leaf `imported_into`."""

        def new(found: re.Match[str]) -> str | None:
            leaf = found[4] if self._is_own(found[1]) else imported_into
            return f"{self.path(leaf)}/{leaf}" if leaf else None

        return _in_bytes(data, _ROOT, new)

    def _is_own(self, identity: str) -> bool:
        return identity in self._leaves or int(identity[:16], 16) in self._tokens

    def _current(self, found: re.Match[str]) -> str | None:
        leaf = self._leaves.get(found[1]) or found[4] or leaf_of("")
        return self.path(leaf) if self._is_own(found[1]) else None


def is_workspace_path(value: object) -> bool:
    """Of strings, only a root counts, because a program's output may begin with any other path."""
    if isinstance(value, str):
        found = _ROOT.search(value) if MARK in value else None
        return found is not None and (found.start(), found.end()) == (int(found[2], 16), len(value))
    return isinstance(value, PurePath) and MARK in str(value)


def portable(text: str) -> str:
    """Return a text in the form that identifies a call, which is the same under every lease."""
    for pattern, folder in original_folders.items():
        text = spelled_in(text, folder).join(pattern.split(text))
    if paths := project_paths.get():
        text = paths.portable(text)
    return _replace(text, NAME, lambda _: _STAND_IN) if MARK in text else text


def portable_bytes(data: bytes) -> bytes:
    """Do the same for an encoded value."""
    if not (MARK_BYTES in data or (ProjectPaths.folder and b"/" in data)):
        return data
    return portable(data.decode(errors="surrogateescape")).encode(errors="surrogateescape")


def moved(text: str, roots: Sequence[PurePath]) -> str:
    """Return a text in which these roots replace those of earlier runs that had the same leaf."""
    paths = {one.name: one.parent for one in roots}
    return _replace(text, _BEFORE_LEAF, lambda found: str(paths.get(found[4], roots[0].parent)))


def _in_bytes(data: bytes, pattern: re.Pattern[str], new: _Replacement) -> bytes:
    """Paths are ASCII, and Latin-1 leaves all other bytes as they are."""
    return _replace(data.decode("latin-1"), pattern, new).encode("latin-1")


def _replace(text: str, pattern: re.Pattern[str], new: _Replacement) -> str:
    parts, end = [], 0
    for found in pattern.finditer(text):
        if (path := new(found)) is not None:
            start = found.start() - int(found[2], 16)
            if start < end or _checksum(text[start : found.start()]) != found[3]:  # it has no base
                start, path = found.start(), path[max(0, path.rfind(MARK)) :]
            parts += [text[end:start], path]
            end = found.end()
    return "".join([*parts, text[end:]])


def _checksum(text: str) -> str:
    return f"{zlib.crc32(text.encode(errors='replace')) & 0xFFFF:04x}"
