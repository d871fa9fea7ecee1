"""Where adapters store threads, and the record of who has written to one.

Here, a *thread* is a LangGraph thread, an OpenAI Agents session, an item of a LangGraph store, the
tasks of an A2A owner, or a named workspace. Their writers keep the records, nodes search for them,
and `coord erase` decides by them. None of that needs a framework."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from hashlib import sha256
from typing import Any, Final, NamedTuple
from urllib.parse import unquote

LANGGRAPH: Final = "langgraph"
SESSION: Final = "openai-agents"
A2A: Final = "a2a"
ITEM: Final = "item"
WORKSPACE: Final = "workspace"

WRITERS: Final = "coord_writers"
"""The first field of a JSON value that has a record, and the last name in a session's key."""

WORKSPACE_WRITERS: Final = "writers"
"""What follows the prefix of a named workspace in the key of its record."""

_WORKSPACES: Final = "workspaces"
_MARK: Final = b'{"%s": ' % WRITERS.encode()
_MAX_RUNS: Final = 200
_MAX_TERMS: Final = 300
_MAX_RECORD_BYTES: Final = 16_384
_NAMES_AFTER: Final = {"writers": 1, "head": 2, "checkpoint": 3, "writes": 4}
_GRAPH_RUN: Final = re.compile(rb"\xa9coord_run\xd9\x20([0-9a-f]{32})").search  # in MessagePack
_GENERATED: Final = re.compile(r"t([0-9]{1,18})-[0-9a-f]{32}").fullmatch


class Thread(NamedTuple):
    """`root` is the adapter's prefix, and `name` is quoted as in keys. The name of a store's item
    is the path of its namespace and key."""

    adapter: str
    root: str
    name: str

    def prefixes(self) -> list[str]:
        """Return the prefixes of its blobs and keys. That of the record comes last."""
        root, name = self.root, self.name
        if self.adapter == LANGGRAPH:
            blobs = f"{root}blob/{sha256(f'{name}/'.encode()).hexdigest()[:32]}/"
            kinds = "head", "checkpoint", "writes", "writers"
            return [blobs, *[f"{root}{kind}/{name}/" for kind in kinds]]
        if self.adapter == SESSION:
            return [f"{root}{_session_hash(name)}/", f"{root}{name}/"]
        if self.adapter == A2A:
            return [f"{root}{kind}/{name}/" for kind in ("task", "data", "event")]
        if self.adapter == WORKSPACE:
            return [f"{root}{name}/"]
        return [f"{root}store/{name}/"]

    def trace_in(self, value: bytes) -> str:
        """Return what a value shares with the journal of the task that wrote it, if anything."""
        if self.adapter == SESSION:
            return _session_hash(self.name)
        found = _GRAPH_RUN(value) if self.adapter == LANGGRAPH else None
        return found[1].decode() if found else ""

    def generated_for(self) -> int:
        """Return the serial of the task if the name has the form that `run_graph` generates."""
        found = _GENERATED(self.name) if self.adapter == LANGGRAPH else None
        return int(found[1]) if found else 0


def workspace_prefix(namespace: str, name: str) -> str:
    """Return the prefix of a named workspace's blobs and record. It begins with the namespace,
    because keys have none, and a role in a namespace covers only the keys that begin with it."""
    quoted = name.replace("%", "%25").replace("/", "%2F")
    return f"{namespace}/{_WORKSPACES}/{quoted}/" if namespace else f"{_WORKSPACES}/{quoted}/"


def _session_hash(name: str) -> str:
    return sha256(unquote(name).encode()).hexdigest()[:16]


class Writers(NamedTuple):
    """Who has written to a thread, in bounded space. `runs` has the serials of the latest tasks.
    `of_all` has the terms (see `terms_of`) that every writer had, and `of_any` the latest ones that
    some writer had. With `has_unknown`, there were also writes outside a task, or before the record
    began. With `is_cut`, runs were dropped to keep the bound."""

    runs: tuple[int, ...] = ()
    of_all: tuple[str, ...] = ()
    of_any: tuple[str, ...] = ()
    has_unknown: bool = False
    is_cut: bool = False

    def with_run(self, serial: int, terms: tuple[str, ...]) -> Writers:
        """Return the record after a write by a task."""
        if serial in self.runs:
            return self
        return Writers(
            (*self.runs, serial)[-_MAX_RUNS:],
            tuple(one for one in self.of_all if one in terms) if self.runs else terms,
            (*[one for one in self.of_any if one not in terms], *terms)[-_MAX_TERMS:],
            self.has_unknown,
            self.is_cut or len(self.runs) >= _MAX_RUNS,
        )

    def encode(self, **fields: Any) -> bytes:
        """Return a JSON object with the record, followed by other fields."""
        return json.dumps({WRITERS: self, **fields}).encode()


UNKNOWN: Final = Writers(has_unknown=True)


def writers_in(value: bytes) -> Writers | None:
    """Return the record at the start of a value, without parsing the rest. None if it has none."""
    if not value.startswith(_MARK):
        return None
    try:
        text = value[len(_MARK) : _MAX_RECORD_BYTES].decode("latin-1")
        runs, of_all, of_any, has_unknown, is_cut = json.JSONDecoder().raw_decode(text)[0]
        terms = tuple(map(str, of_all)), tuple(map(str, of_any))
        return Writers(tuple(map(int, runs)), *terms, bool(has_unknown), bool(is_cut))
    except ValueError, TypeError, OverflowError, RecursionError:
        return UNKNOWN


def terms_of(namespace: str, labels: Mapping[str, str]) -> tuple[str, ...]:
    """Return a hash for a namespace, and for each label in it. A record that several people share
    outlives the erasure of one, so it must not have their names."""
    pairs = [("", ""), *sorted(labels.items())]
    texts = [json.dumps([namespace or "default", *pair]) for pair in pairs]
    return tuple(sha256(text.encode()).hexdigest()[:16] for text in texts)


def thread_of(key: bytes, value: bytes) -> Thread | None:
    """Return the thread that a key belongs to, under any prefix. A2A tasks belong to no run, so
    their keys are not recognized."""
    *names, last = key.decode(errors="replace").split("/")
    has_record = value.startswith(_MARK)

    def thread(adapter: str, end_of_root: int, name: str) -> Thread:
        return Thread(adapter, "/".join([*names[:end_of_root], ""]), name)

    if last == WRITERS and has_record and len(names) > 1:
        return thread(SESSION, -1, names[-1])
    if last == WORKSPACE_WRITERS and has_record and names[-2:-1] == [_WORKSPACES]:
        return thread(WORKSPACE, -1, names[-1])
    if len(last) == 12 and last.isdigit() and len(names) > 2 and names[-1] == "items":
        return thread(SESSION, -2, names[-2])
    if last:
        return None
    if "store" in names[1:-1] and b'"value": ' in value[:_MAX_RECORD_BYTES] and value[:1] == b"{":
        at = names.index("store", 1)
        return thread(ITEM, at, "/".join(names[at + 1 :]))
    for kind, count in _NAMES_AFTER.items():
        is_placed = len(names) > count + 1 and names[-count - 1] == kind
        if is_placed and has_record == (kind == "writers"):
            return thread(LANGGRAPH, -count - 1, names[-count])
    return None
