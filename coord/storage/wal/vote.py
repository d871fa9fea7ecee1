"""The vote file: the term and the vote of a node (Raft section 5.2).

A node that lost them could vote twice in a term. So a damaged or missing file is never read as "no
vote" or as an older vote. The file also records how far the node with this data directory has
joined its cluster.

The file has two copies. Each is on a page of its own, with a checksum and a number that grows with
each store. A store overwrites one copy and syncs it, then overwrites the other one and syncs that.
So it needs no room, and nodes can elect a leader even on full disks. The store is complete after
the second sync. It follows that

- at every moment one copy is intact, because the second is written only when the first is durable;
- an intact copy is never older than the last complete store, which went to both. If one copy is
  damaged, whether torn by a crash or by bit rot, the other one is right, and the two cases need not
  be distinguished. If the copies differ, the one with the higher number is used. It is durable, or
  was being stored and no other node has been told of it;
- if neither copy is intact, the vote is lost, and that is reported.

The copy that is written first is never the only good one. Opening the file makes both copies equal
again, also on disk: one copy on disk may be older although both read the same, because its sync
failed and the process ended. After a store that failed half-way, the next one begins with the copy
that was not finished.

Reads stored data: the first format of this file has a single sealed value. The first store replaces
it."""

from __future__ import annotations

import posixpath
from enum import IntEnum
from typing import Any

from coord.common.records import NamedTuple, dataclass
from coord.storage.wal.errors import DiskFullError, StorageDamagedError
from coord.storage.wal.filesystem import FileSystem
from coord.storage.wal.io import (
    file_exists,
    name_anew,
    open_file,
    overwrite_fully,
    put_back,
    read_file,
    replace_file,
    sync_directory,
    sync_file,
)
from coord.storage.wal.sealed import SealError, seal, sealed_size, unseal

_OLD_MAGIC = b"COORDVOT"
_MAGIC = b"COORD2VT"
COPY_BYTES = 4096  # a page: overwriting one copy does not touch the other


class Standing(IntEnum):
    """The rights of a node with this data directory. The value is stored and never decreases."""

    SILENT = 0  # takes no part: it may have forgotten what it promised
    FOLLOWS = 1  # copies the log and acknowledges, but does not vote
    VOTES = 2


Founders = tuple[tuple[str, int], ...]
"""The node ids of the founders, with the incarnation of each, ordered by id."""


@dataclass(frozen=True, slots=True)
class JoinState:
    """How far a node has joined its cluster.

    `incarnation` is drawn at random with the data directory; it is 0 in directories from before
    this field. `founders` are the members that founded the cluster. A founder chooses them once,
    and any other node copies them when it begins to vote; until then they are (). Without any of
    these fields, the data directory is an older one, and its node votes. `origin` and `epoch` are
    empty unless the cluster was restored (`coord.replication.epoch`). `history_id` is that of the
    cluster that the node has joined. It is empty in a founder, whose `founders` imply it."""

    incarnation: int = 0
    standing: Standing = Standing.VOTES
    founders: Founders = ()
    origin: str = ""
    epoch: str = ""
    history_id: str = ""


@dataclass(frozen=True, slots=True)
class Vote:
    """The content of the vote file. `voted_for` is the node that got the vote in `term`, or None.
    `boot_count` >= 0."""

    term: int
    voted_for: str | None = None
    boot_count: int = 0
    join_state: JoinState = JoinState()


class _Copy(NamedTuple):
    number: int
    vote: Vote


class VoteFile:
    """The durable vote. `must_exist`: the node has run before, so the file has to exist.

    `repaired`: the two copies differed at loading, as after a crash."""

    def __init__(self, fs: FileSystem, path: str, *, must_exist: bool = False) -> None:
        self._fs = fs
        self._path = path
        self._must_exist = must_exist
        self._number = 0  # of the last store, complete or not
        self._good: int | None = None  # the copy to rely on; None: there are no two copies
        self.repaired = False

    def load(self) -> Vote | None:
        """Return the stored vote, which is durable by now, or None for a node that has never run.

        Raises StorageDamagedError, SyncFailedError, or DiskFullError if the file was cut short."""
        directory = posixpath.dirname(self._path)
        put_back(self._fs, directory)
        if not file_exists(self._fs, self._path):
            if self._must_exist:
                raise StorageDamagedError(self._path, -1, "the vote file of this node is missing")
            return None
        sync_directory(self._fs, directory)
        data = read_file(self._fs, self._path)
        try:
            if data.startswith(_OLD_MAGIC):
                return _vote_of(unseal(_OLD_MAGIC, data))
            return self._load_copies(data)
        except (SealError, KeyError, TypeError, ValueError) as error:
            raise StorageDamagedError(
                self._path, 0, f"the vote file is corrupt: {error}"
            ) from error

    def store(self, vote: Vote) -> None:
        """Replace the vote durably and atomically. Once the file has its two copies, this takes two
        syncs and no room.

        Raises DiskFullError (the file has the old vote or this one, and the call can be repeated),
        SyncFailedError, or ValueError if the vote is too large."""
        self._number += 1
        copy = _encode(vote, self._number)
        if self._good is None:
            replace_file(self._fs, self._path, copy * 2)
            self._good = 0
        else:
            first = 1 - self._good
            self._write(first, copy)
            self._write(1 - first, copy)
        self._must_exist = True

    def _load_copies(self, data: bytes) -> Vote:
        """Return the newest intact copy. Make both copies equal to it, also on disk."""
        pages = [data[:COPY_BYTES], data[COPY_BYTES:]]
        found = [_decode(page) for page in pages]
        intact = [copy for copy in found if copy is not None]
        if not intact:
            raise SealError("both of its copies are damaged")
        newest = max(intact, key=lambda copy: copy.number)
        self._number = newest.number
        self._good = found.index(newest)
        self.repaired = found[0] != found[1]
        self._rewrite(pages[self._good][:COPY_BYTES].ljust(COPY_BYTES, b"\0"), len(data))
        return newest.vote

    def _rewrite(self, page: bytes, size: int) -> None:
        """Write both copies and the name anew. If there is no room, write in place: first the copy
        to rely on and, as in any store, the other one only when that is durable."""
        try:
            replace_file(self._fs, self._path, page * 2)
        except DiskFullError:
            if size != 2 * COPY_BYTES or self._good is None:
                raise
            self._write(self._good, page)
            self._write(1 - self._good, page)
            name_anew(self._fs, self._path)

    def _write(self, which: int, copy: bytes) -> None:
        """Overwrite one copy in place, durably. From then on, it is the copy to rely on."""
        file = open_file(self._fs, self._path)
        try:
            overwrite_fully(file, self._path, which * COPY_BYTES, copy)
            sync_file(file, self._path)
        finally:
            file.close()
        self._good = which


def _encode(vote: Vote, number: int) -> bytes:
    """Return one copy, which is a page long."""
    values = {"number": number, "term": vote.term, "vote": vote.voted_for, "boots": vote.boot_count}
    if vote.join_state != JoinState():
        values |= _values_of(vote.join_state)
    sealed = seal(_MAGIC, values)
    if len(sealed) > COPY_BYTES:
        raise ValueError(f"a vote of {len(sealed)} bytes exceeds the limit of {COPY_BYTES}")
    return sealed.ljust(COPY_BYTES, b"\0")


def _decode(page: bytes) -> _Copy | None:
    """Return the decoded copy, or None if it is not intact."""
    try:
        values = unseal(_MAGIC, page[: sealed_size(_MAGIC, page)])
        return _Copy(int(values["number"]), _vote_of(values))
    except SealError:
        return None


def _vote_of(values: dict[str, Any]) -> Vote:
    return Vote(int(values["term"]), values["vote"], int(values["boots"]), _join_state_of(values))


def _values_of(join_state: JoinState) -> dict[str, Any]:
    texts = {
        "origin": join_state.origin,
        "epoch": join_state.epoch,
        "history": join_state.history_id,
    }
    return {
        "incarnation": join_state.incarnation,
        "standing": int(join_state.standing),
        "founders": [list(founder) for founder in join_state.founders],
        **{name: text for name, text in texts.items() if text},
    }


def _join_state_of(values: dict[str, Any]) -> JoinState:
    if "incarnation" not in values:
        return JoinState()
    founders = tuple((str(node_id), int(number)) for node_id, number in values["founders"])
    texts = (str(values.get(name, "")) for name in ("origin", "epoch", "history"))
    return JoinState(int(values["incarnation"]), Standing(values["standing"]), founders, *texts)
