"""The handshake: the first frames of a connection between nodes.

The dialling side names itself and the node that it wants to reach. The accepting side welcomes it,
or refuses it with a reason."""

from __future__ import annotations

import re
from dataclasses import field
from enum import StrEnum
from typing import Any

from coord.common.records import dataclass
from coord.replication.epoch import NEVER_RESTORED, Lineage, are_other_histories, mismatch
from coord.replication.peers.frames import FrameError, pack, unpack
from coord.replication.raft.levels import MAX_LEVEL

MAGIC = "coord-peer"
PROTOCOL_VERSION = 1
MAX_HANDSHAKE_BYTES = 4096
MAX_RUN_ID = 64
_MAX_ID_LENGTH = 256
_MAX_FIELDS = 32
_RESTORED = "/restored"  # follows the name of a restored cluster on the wire
_HEXADECIMAL = re.compile("[0-9a-f]{0,64}")
_NOT_HERE = (
    "a different cluster or node is at this address; check cluster_id, the node ids and the peer "
    "addresses in each node's configuration"
)


class Refusal(StrEnum):
    """The reasons why a connection is refused."""

    BAD_HANDSHAKE = "BAD_HANDSHAKE"
    WRONG_VERSION = "WRONG_VERSION"
    NOT_HERE = "NOT_HERE"  # another cluster or node is; the peer is not told which
    UNKNOWN_NODE = "UNKNOWN_NODE"
    SUPERSEDED = "SUPERSEDED"
    LEVEL_TOO_LOW = "LEVEL_TOO_LOW"
    BEYOND_REASON = "BEYOND_REASON"
    OLDER_COPY = "OLDER_COPY"
    CLONE = "CLONE"
    NO_CERTIFICATE = "NO_CERTIFICATE"
    OTHER_EPOCH = "OTHER_EPOCH"
    OTHER_HISTORY = "OTHER_HISTORY"


class RefusedError(Exception):
    """A connection is refused, by this side or by the other.

    `members`: the members of the cluster, as told to an unknown node. If it comes from the other
    side, it may have any shape. `by_us`: this side refuses a connection that the other would
    accept. `told`: the text for the other side, instead of the detail. `epoch`: that of the
    refusing side, with OTHER_EPOCH. `history_id`: the history that `members` belongs to."""

    def __init__(
        self,
        refusal: str,
        detail: str,
        members: object = None,
        *,
        by_us: bool = False,
        told: str = "",
        epoch: str = "",
        history_id: str = "",
    ) -> None:
        super().__init__(f"{refusal}: {detail}")
        self.refusal = refusal
        self.detail = detail
        self.told = told or detail
        self.members = members
        self.by_us = by_us
        self.epoch = epoch
        self.history_id = history_id


@dataclass(frozen=True, slots=True)
class Hello:
    """The first frame of the dialling side: `node_id` of `cluster_id`, in its run `boot_id`, wants
    to reach `target_id`.

    `level` is the highest feature level that its build supports. `run_id` is drawn at random for
    each run. `runs` has the numbers and ids of the last runs
    with its data directory. `is_new`: that directory is new, and the node takes no part yet.
    `forward_key`: the key that the node will show with the calls that it forwards; only with
    TLS. `lineage`: see `coord.replication.epoch`. `recovered_index`: the last log index that this
    run found on disk. `address` and `history_id`: see `OwnRun`."""

    cluster_id: str
    node_id: str
    target_id: str
    boot_id: int
    version: int = PROTOCOL_VERSION
    level: int = 0
    run_id: str = ""
    is_new: bool = False
    runs: tuple[tuple[int, str], ...] = ()
    forward_key: str = field(default="", repr=False)
    lineage: Lineage = NEVER_RESTORED
    recovered_index: int = 0
    address: str = ""
    history_id: str = ""


@dataclass(frozen=True, slots=True)
class Welcome:
    """The acceptance of a connection. `level` is the highest feature level that the other side's
    build supports."""

    level: int = 0


def encode_hello(hello: Hello) -> bytes:
    secret = {"forward_key": hello.forward_key} if hello.forward_key else {}
    restored = {} if hello.lineage == NEVER_RESTORED else {"lineage": hello.lineage}
    return pack(
        {
            "magic": MAGIC,
            "version": hello.version,
            "cluster": hello.cluster_id + (_RESTORED if restored else ""),
            "node": hello.node_id,
            "target": hello.target_id,
            "boot": hello.boot_id,
            "level": hello.level,
            "run": hello.run_id,
            "new": hello.is_new,
            "runs": [list(run) for run in hello.runs],
            "recovered": hello.recovered_index,
            "address": hello.address,
            "founders_hash": hello.history_id,
            **secret,
            **restored,
        }
    )


def decode_hello(payload: memoryview) -> Hello:
    """Decode the first frame. Raises RefusedError if it is malformed or of another version, whose
    other fields are not read."""
    values = _unpack_map(payload)
    if values.get("magic") != MAGIC:
        raise RefusedError(Refusal.BAD_HANDSHAKE, "this is not a coord peer connection")
    version = values.get("version")
    if version != PROTOCOL_VERSION:
        detail = f"the peer offered protocol {version!r}, but this node uses {PROTOCOL_VERSION}"
        raise RefusedError(Refusal.WRONG_VERSION, detail[:200])
    texts = [values.get(name) for name in ("cluster", "node", "target")]
    boot_id = values.get("boot")
    if not all(isinstance(text, str) and len(text) <= _MAX_ID_LENGTH for text in texts):
        raise RefusedError(Refusal.BAD_HANDSHAKE, "an id is missing or too long")
    if type(boot_id) is not int or boot_id < 0:
        raise RefusedError(Refusal.BAD_HANDSHAKE, "the boot id is missing")
    cluster_id, node_id, target_id = map(str, texts)
    run_id, is_new, runs = values.get("run", ""), values.get("new", False), values.get("runs", [])
    if not _is_run_id(run_id) or type(is_new) is not bool or not _are_runs(runs):
        raise RefusedError(Refusal.BAD_HANDSHAKE, "the run id is invalid")
    forward_key = values.get("forward_key", "")
    if type(forward_key) is not str or len(forward_key) > _MAX_ID_LENGTH:
        raise RefusedError(Refusal.BAD_HANDSHAKE, "the forwarding key is invalid")
    recovered = values.get("recovered") or 0
    if type(recovered) is not int or recovered < 0:
        raise RefusedError(Refusal.BAD_HANDSHAKE, "the recovered log index is invalid")
    address, history_id = values.get("address", ""), values.get("founders_hash", "")
    if type(address) is not str or (address and not _is_address(address)):
        raise RefusedError(Refusal.BAD_HANDSHAKE, "the peer address is invalid")
    if not _is_epoch(history_id):
        raise RefusedError(Refusal.BAD_HANDSHAKE, "the history ID is invalid")
    return Hello(
        cluster_id.removesuffix(_RESTORED),
        node_id,
        target_id,
        boot_id,
        level=_level_of(values),
        run_id=run_id,
        is_new=is_new,
        runs=tuple((number, drawn) for number, drawn in runs),
        forward_key=forward_key,
        lineage=_lineage_of(values["lineage"]) if "lineage" in values else NEVER_RESTORED,
        recovered_index=recovered,
        address=address,
        history_id=history_id,
    )


def split_address(address: str) -> tuple[str, int]:
    """Split `host:port` or `[ipv6]:port`. Raises ValueError for anything else."""
    host, separator, port = address.rpartition(":")
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    if not separator or not host or not port.isdecimal() or int(port) > 65535:
        raise ValueError(f"{address!r} is not an address of the form host:port")
    return host, int(port)


def _is_address(text: str) -> bool:
    try:
        split_address(text)
    except ValueError:
        return False
    return True


def _lineage_of(value: object) -> Lineage:
    match value:
        case [str(epoch), str(origin), int(incarnation), list(founders)] if (
            _is_epoch(epoch) and _is_epoch(origin) and all(type(one) is int for one in founders)
        ):
            return Lineage(epoch, origin, incarnation, tuple(founders))
    raise RefusedError(Refusal.BAD_HANDSHAKE, "the lineage is invalid")


def _is_epoch(value: object) -> bool:
    return type(value) is str and _HEXADECIMAL.fullmatch(value) is not None


def _is_run_id(value: object) -> bool:
    return type(value) is str and len(value) <= MAX_RUN_ID


def _are_runs(value: object) -> bool:
    return type(value) is list and all(
        type(run) is list and len(run) == 2 and type(run[0]) is int and _is_run_id(run[1])
        for run in value
    )


def encode_welcome(welcome: Welcome | None = None) -> bytes:
    level = (welcome or Welcome()).level
    return pack({"magic": MAGIC, "version": PROTOCOL_VERSION, "refused": None, "level": level})


def encode_refusal(error: RefusedError) -> bytes:
    return pack(
        {
            "magic": MAGIC,
            "version": PROTOCOL_VERSION,
            "refused": str(error.refusal),
            "detail": error.told,
            "members": error.members,
            **({"epoch": error.epoch} if error.epoch else {}),
            **({"history": error.history_id} if error.history_id else {}),
        }
    )


def check_answer(payload: memoryview) -> Welcome:
    """Return the welcome. Raises RefusedError if the connection was refused."""
    values = _unpack_map(payload)
    if values.get("magic") != MAGIC:
        raise RefusedError(Refusal.BAD_HANDSHAKE, "the peer is not a coord node")
    refusal = values.get("refused", "")
    if refusal is not None:
        detail, members = str(values.get("detail"))[:500], values.get("members")
        epoch = values["epoch"] if _is_epoch(values.get("epoch")) else ""
        history_id = values["history"] if _is_epoch(values.get("history")) else ""
        raise RefusedError(str(refusal)[:100], detail, members, epoch=epoch, history_id=history_id)
    return Welcome(_level_of(values))


def check_hello(
    hello: Hello, cluster_id: str, node_id: str, lineage: Lineage, history_id: str
) -> None:
    """Raise RefusedError unless `hello` is for this node and from a node of its cluster.

    A node that asks for another cluster or node may be a stranger, so it learns nothing about this
    one."""
    if hello.cluster_id != cluster_id:
        detail = (
            f"node {hello.node_id!r} belongs to cluster {hello.cluster_id!r}, not {cluster_id!r}"
        )
        raise RefusedError(Refusal.NOT_HERE, detail, told=_NOT_HERE)
    if hello.target_id != node_id:
        detail = (
            f"node {hello.node_id!r} expected node {hello.target_id!r}, but this is {node_id!r}"
        )
        raise RefusedError(Refusal.NOT_HERE, detail, told=_NOT_HERE)
    if detail := mismatch(node_id, lineage, hello.node_id, hello.lineage):
        raise RefusedError(Refusal.OTHER_EPOCH, detail, epoch=lineage.epoch)
    if are_other_histories(history_id, hello.history_id):
        detail = (
            f"{node_id!r} and {hello.node_id!r} have the data of two different clusters that are "
            f"both named {cluster_id!r}; stop the node whose data is obsolete, move its data "
            "directory away and, if it is a member, start it again. `coord doctor` shows which "
            "nodes belong together"
        )
        raise RefusedError(Refusal.OTHER_HISTORY, detail)


def _level_of(values: dict[Any, Any]) -> int:
    """Return the feature level, or 0 if none is given, so that the refusal names the cause."""
    level = values.get("level", 0)
    if type(level) is not int or not 0 <= level <= MAX_LEVEL:
        raise RefusedError(Refusal.BAD_HANDSHAKE, "the feature level is invalid")
    return level


def _unpack_map(payload: memoryview) -> dict[Any, Any]:
    try:
        values = unpack(payload, max_width=_MAX_FIELDS)
    except FrameError as error:
        raise RefusedError(Refusal.BAD_HANDSHAKE, str(error)[:200]) from error
    if not isinstance(values, dict):
        raise RefusedError(Refusal.BAD_HANDSHAKE, "expected a map")
    return values
