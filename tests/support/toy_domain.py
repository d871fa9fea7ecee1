"""A domain that the product does not have: counters, some of which expire. It is registered with
the core and with the codec as any other, without an edit of either."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum
from typing import Any, Final, NamedTuple

from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from coord.core.base.access import Access, Need, Thing, Verb
from coord.core.base.context import Context
from coord.core.base.digests import plain_digest
from coord.core.base.invariants import invariant
from coord.core.base.refusal import Reason, Rejected
from coord.core.base.replies import ReplyKind
from coord.core.base.table import GivenRow, Row, Table
from coord.core.domain import CommandSpec, Domain, Steps
from coord.core.domains import DOMAINS
from coord.core.registry import Registry
from coord.core.state import State
from coord.node.codec.commands import decoder, decoder_rows
from coord.node.codec.kinds import DOMAIN_ROWS, table_of
from coord.node.codec.lookup import Lookup
from coord.node.codec.row import Kind, KindRow

EXPIRY: Final = 100  # timers; ident: name
COUNTER_BYTES: Final = 200
COUNT_US: Final = 7


@dataclass(slots=True)
class Count:
    """Add to a counter, and have it forgotten `ttl_ms` later (0: never)."""

    name: str
    by: int
    ttl_ms: int = 0


class Counted(NamedTuple):
    """What a counter has come to."""

    value: int
    revision: int


class CounterEvent(Enum):
    """What those who wait for a counter are told of."""

    EXPIRED = "expired"


class Counter(NamedTuple):
    """`expires_at_ms`: in cluster time; 0: never."""

    value: int
    expires_at_ms: int


Counters = Table[str, Counter]


def counters_of(state: State) -> Counters:
    counters: Counters = state.parts["counters"]
    return counters


def count(ctx: Context, counters: Counters, command: Count) -> Counted:
    revision = ctx.next_revision()
    expires_at_ms = ctx.now_ms + command.ttl_ms if command.ttl_ms else 0
    value = command.by
    if command.name in counters:
        value += counters[command.name].value
        counters.replace(command.name, Counter(value, expires_at_ms))
    else:
        counters.insert(command.name, Counter(value, expires_at_ms))
    arm(ctx, counters, command.name)
    return Counted(value, revision)


def arm(ctx: Context, counters: Counters, name: str) -> None:
    expires_at_ms = counters[name].expires_at_ms
    if expires_at_ms:
        ctx.timers.arm(EXPIRY, name, expires_at_ms)
    else:
        ctx.timers.disarm(EXPIRY, name)


def expire(ctx: Context, counters: Counters, name: str) -> None:
    ctx.next_revision()
    counters.remove(name)
    ctx.emit(CounterEvent.EXPIRED, name)


def settle(ctx: Context, counters: Counters, command: Count) -> None:
    known = counters.get(command.name)
    if known is not None and 0 < known.expires_at_ms <= ctx.now_ms:
        ctx.timers.disarm(EXPIRY, command.name)
        expire(ctx, counters, command.name)


def rebuild(ctx: Context, counters: Counters) -> None:
    for name in counters:
        arm(ctx, counters, name)


def within(command: Any, level: int) -> Rejected | None:
    if command.by > 0:
        return None
    return Rejected(Reason.INVALID_ARGUMENT, f"by is {command.by}; allowed is 1 and up")


def check(state: State) -> None:
    for name, counter in counters_of(state).items():
        invariant(counter.value > 0, "a counter only grows", name)


def mark(state: State) -> dict[str, int]:
    return {name: counter.value for name, counter in counters_of(state).items()}


def check_step(before: dict[str, int], after: dict[str, int]) -> None:
    for name in before.keys() & after.keys():
        invariant(before[name] <= after[name], "a counter does not go back", name)


def encode(name: str, counter: Counter) -> Row:
    return (name, *counter)


def decode_row(row: GivenRow) -> tuple[str, Counter]:
    name, value, expires_at_ms = row
    return name, Counter(value, expires_at_ms)


COUNTERS: Final = Domain(
    "counters",
    commands=(
        CommandSpec(
            Count,
            count,
            access=Access("count", (Need(Verb.WRITE, Thing.CLUSTER),)),
            validate=within,
            settle=settle,
            cost=lambda state, namespace, command: COUNT_US,
            legacy_digest=plain_digest("name", "by"),
        ),
    ),
    due={EXPIRY: expire},
    rebuild=rebuild,
    check=check,
    tables=lambda limits, parts: Table("counters", encode, decode_row, place=9_000),
    size=lambda counters: len(counters) * COUNTER_BYTES,
    replies={900: ReplyKind(Counted)},
    steps=Steps(mark, check_step),
)
WITH_COUNTERS: Final = (*DOMAINS, COUNTERS)
REGISTRY: Final = Registry(WITH_COUNTERS)


# ---- in the codec


def _message(name: str, *fields: tuple[str, int]) -> Any:
    """The class of a message, as it would be generated from a proto file."""
    file = FileDescriptorProto(name=f"{name}.proto", package="toy", syntax="proto3")
    message = file.message_type.add(name=name)
    for number, (field, kind) in enumerate(fields, 2):  # 1 is the header
        message.field.add(name=field, number=number, type=kind, label="LABEL_OPTIONAL")
    pool = DescriptorPool()
    pool.Add(file)
    return GetMessageClass(pool.FindMessageTypeByName(f"toy.{name}"))


_TEXT, _NUMBER = FieldDescriptorProto.TYPE_STRING, FieldDescriptorProto.TYPE_INT64
CountRequest: Final = _message(
    "CountRequest", ("name", _TEXT), ("by", _NUMBER), ("ttl_ms", _NUMBER)
)
CountResponse: Final = _message("CountResponse", ("value", _NUMBER))


class CounterKind(Kind):
    COUNT = 200


def _count(m: Any) -> Count:
    return Count(m.name, m.by, m.ttl_ms)


def _counted(command: Any, reply: Counted, lookup: Lookup) -> Message:
    response: Message = CountResponse(value=reply.value)
    return response


ROWS: Final = table_of(
    [*DOMAIN_ROWS, (KindRow(CounterKind.COUNT, CountRequest, Count, _count, _counted),)],
    WITH_COUNTERS,
)
decode_with_counters: Final = decoder(decoder_rows(ROWS))


def encode_count(command: Count) -> bytes:
    request = CountRequest(name=command.name, by=command.by, ttl_ms=command.ttl_ms)
    data: bytes = request.SerializeToString()
    return data
