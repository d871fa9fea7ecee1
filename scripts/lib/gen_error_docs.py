"""Generate docs/reference/errors.md from the reasons in proto/coord/v1/errors.proto."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import grpc

from coord.client.transport.errors import REASONS
from coord.pb import errors_pb2

ROOT = Path(__file__).resolve().parents[2]
PROTO = ROOT / "proto" / "coord" / "v1" / "errors.proto"
INTRODUCTION = """\
# Error reasons

Every reason that a node can return. Reasons are stable across releases; messages are not.

A failed call returns a gRPC status with a `google.rpc.ErrorInfo` in the domain `coord`, which holds
the reason and its metadata. A rejected item of a batch carries the reason in its `ItemError`. The
[etcd API](etcd.md) uses etcd's codes and messages, and attaches the same reasons. Clients in other
languages can read this list from `proto/coord/v1/errors.proto`.

| Column | Meaning |
| --- | --- |
| Took effect? | `no`: the operation did not happen. `unknown`: it may have happened, or may still happen. Every error also carries this as the metadata key `definite`, for clients that do not know its reason. |
| Retryable | `yes`: the same call may succeed later. |
| Exception | What the [Python client](client.md#errors) raises. |"""  # noqa: E501
_PROPERTIES: Any = errors_pb2.properties
_LINE = re.compile(r"^  (?:// ?(?P<remark>.*)|REASON_(?P<name>\w+) = (?P<number>\d+).*)$")
_GROUP = "---- "
_TITLES = "| Reason | Description | gRPC code | Took effect? | Retryable | Exception |"
_RULE = "| --- | --- | --- | --- | --- | --- |"


class Row(NamedTuple):
    """A reason, as the proto file describes it, or the title of a group if it has no `name`."""

    name: str
    text: str


def rows(proto: str) -> Iterator[Row]:
    """Return the groups and reasons of the proto file, in order."""
    remark: list[str] = []
    for line in proto.partition("enum Reason {\n")[2].splitlines():
        found = _LINE.match(line)
        if found is None:
            remark = []
        elif found["name"]:
            if int(found["number"]):
                yield Row(found["name"], " ".join(remark))
            remark = []
        elif found["remark"].startswith(_GROUP):
            yield Row("", found["remark"].removeprefix(_GROUP))
        else:
            remark.append(found["remark"])


def page() -> str:
    lines = [INTRODUCTION]
    for row in rows(PROTO.read_text(encoding="utf-8")):
        if row.name:
            lines.append(_row(row))
        else:
            lines += ["", f"## {row.text}", "", _TITLES, _RULE]
    return "\n".join(lines) + "\n"


def _row(row: Row) -> str:
    value = errors_pb2.Reason.DESCRIPTOR.values_by_name[f"REASON_{row.name}"]
    about = value.GetOptions().Extensions[_PROPERTIES]
    code = next(one.name for one in grpc.StatusCode if one.value[0] == about.code)
    happened, again = "unknown" if about.indefinite else "no", "yes" if about.retryable else "no"
    kind = REASONS[row.name][0].__name__
    return f"| `{row.name}` | {row.text} | `{code}` | {happened} | {again} | `{kind}` |"
