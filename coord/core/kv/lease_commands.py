"""The commands that grant, renew and revoke leases, with the semantics of etcd v3.

As in etcd, only the deletion of a lease's keys takes a revision."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from coord.common.records import NamedTuple, dataclass
from coord.core.base.access import SOME_NAME, Access, Need, Span, Thing, Verb
from coord.core.base.context import Context
from coord.core.base.refusal import Reason, Rejected, limit_exceeded, refuse
from coord.core.domain import CommandSpec, always
from coord.core.kv.store import KvStore
from coord.core.kv.writes import ROW_US, keys_of_lease, lease_not_found
from coord.core.state import State

MIN_TTL_S: Final = 2
MAX_TTL_S: Final = 9_000_000_000

TTL_TOO_LARGE: Final = Rejected(
    Reason.INVALID_ARGUMENT, "etcdserver: too large lease TTL", (("field", "TTL"),)
)


@dataclass(slots=True)
class GrantLease:
    ttl_s: int
    lease_id: int = 0


@dataclass(slots=True)
class RenewLease:
    lease_id: int


@dataclass(slots=True)
class RevokeLease:
    lease_id: int


class LeaseGranted(NamedTuple):
    lease_id: int
    ttl_s: int
    revision: int


class LeaseRenewed(NamedTuple):
    """`ttl_s` is 0 if the lease has ended."""

    lease_id: int
    ttl_s: int
    revision: int


class LeaseRevoked(NamedTuple):
    revision: int


def _validate_grant(command: GrantLease, level: int) -> Rejected | None:
    return TTL_TOO_LARGE if command.ttl_s > MAX_TTL_S else None


def _any_id(command: RenewLease | RevokeLease, level: int) -> Rejected | None:
    return None


def _grant(ctx: Context, store: KvStore, command: GrantLease) -> Rejected | LeaseGranted:
    leases = store.leases
    if command.lease_id and command.lease_id in leases.table:
        return refuse(Reason.LEASE_EXISTS, ("lease", str(command.lease_id)))
    if len(leases) >= ctx.limits.max_leases and not ctx.has_reserve("leases"):
        return limit_exceeded("leases", ctx.limits.max_leases)
    lease_id = command.lease_id or leases.new_id(ctx.key_revision)
    ttl_s = max(command.ttl_s, MIN_TTL_S)
    leases.add(ctx, lease_id, ttl_s)
    return LeaseGranted(lease_id, ttl_s, ctx.key_revision)


def _renew(ctx: Context, store: KvStore, command: RenewLease) -> Rejected | LeaseRenewed:
    lease = store.leases.alive(command.lease_id, ctx.session_ms)
    if lease is None:
        return LeaseRenewed(command.lease_id, 0, ctx.key_revision)
    if refused := store.leases.check_owner(ctx, command.lease_id):
        return refused
    store.leases.renew(ctx, command.lease_id)
    return LeaseRenewed(command.lease_id, lease.ttl_s, ctx.key_revision)


def _revoke(ctx: Context, store: KvStore, command: RevokeLease) -> Rejected | LeaseRevoked:
    if command.lease_id not in store.leases.table:
        return lease_not_found(command.lease_id)
    if refused := store.leases.check_owner(ctx, command.lease_id):
        return refused
    store.end_lease(ctx, command.lease_id)
    return LeaseRevoked(ctx.key_revision)


def expire_lease(ctx: Context, store: KvStore, lease_id: int) -> None:
    """End a lease, and charge its keys to the expiry budget of the batch, as written rows."""
    weight = store.end_lease(ctx, lease_id) * ctx.limits.row_weight_written
    ctx.expiries_left = max(0, ctx.expiries_left - weight)


def _revoke_cost(state: State, namespace: str, command: RevokeLease) -> int:
    lease = state.kv.leases.table.get(command.lease_id)
    return 0 if lease is None else len(lease.keys) * state.limits.row_weight_written * ROW_US


def _some_key(state: State, namespace: str, command: GrantLease) -> Iterable[Span]:
    return (SOME_NAME,)


def _its_keys(state: State, namespace: str, command: RenewLease | RevokeLease) -> Iterable[Span]:
    return [SOME_NAME, *keys_of_lease(state, command.lease_id)]


def _subject(command: GrantLease | RenewLease | RevokeLease) -> str:
    return f"lease {command.lease_id:x}"


_GRANTS: Final[tuple[Need, ...]] = (Need(Verb.WRITE, Thing.KEY, _some_key),)
_CHANGES: Final[tuple[Need, ...]] = (Need(Verb.WRITE, Thing.KEY, _its_keys),)

COMMANDS: Final[tuple[CommandSpec, ...]] = (
    CommandSpec(
        GrantLease,
        _grant,
        access=Access("etcdserverpb.Lease/LeaseGrant", _GRANTS, _subject),
        validate=_validate_grant,
        grows=always,
    ),
    CommandSpec(
        RenewLease,
        _renew,
        access=Access("etcdserverpb.Lease/LeaseKeepAlive", _CHANGES, _subject),
        validate=_any_id,
    ),
    CommandSpec(
        RevokeLease,
        _revoke,
        access=Access("etcdserverpb.Lease/LeaseRevoke", _CHANGES, _subject),
        validate=_any_id,
        cost=_revoke_cost,
    ),
)
