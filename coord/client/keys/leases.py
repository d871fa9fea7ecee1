"""Leases on keys, accessed through the etcd v3 Lease service."""

from __future__ import annotations

import asyncio
import builtins
import contextlib
from collections.abc import AsyncIterator
from typing import Final

from coord.client.context import ClientContext
from coord.client.durations import Duration, to_ms
from coord.client.keys.confinement import allowed_prefix, check_key
from coord.client.lost import LostEvent
from coord.client.transport.channel import ClientMethod
from coord.client.transport.errors import (
    ClientClosedError,
    CoordError,
    NotFoundError,
    PermissionDeniedError,
)
from coord.common import clock
from coord.common.records import dataclass
from coord.pb import etcd_rpc_pb2 as pb

_SERVICE: Final = "/etcdserverpb.Lease/Lease"
GRANT = ClientMethod(_SERVICE + "Grant", pb.LeaseGrantRequest, pb.LeaseGrantResponse)
REVOKE = ClientMethod(_SERVICE + "Revoke", pb.LeaseRevokeRequest, pb.LeaseRevokeResponse)
RENEW = ClientMethod(_SERVICE + "KeepAlive", pb.LeaseKeepAliveRequest, pb.LeaseKeepAliveResponse)
GET = ClientMethod(_SERVICE + "TimeToLive", pb.LeaseTimeToLiveRequest, pb.LeaseTimeToLiveResponse)
LIST = ClientMethod(_SERVICE + "Leases", pb.LeaseLeasesRequest, pb.LeaseLeasesResponse, bulky=True)

_RETRY_S: Final = 0.2


@dataclass(frozen=True, slots=True)
class KeyLease:
    """A lease that was granted. Pass `id` as the `lease` of a put."""

    id: int
    ttl_ms: int


@dataclass(frozen=True, slots=True)
class LeaseInfo:
    """A lease that has not ended. `remaining_ms` is rounded down to whole seconds."""

    id: int
    ttl_ms: int
    remaining_ms: int
    keys: tuple[bytes, ...] = ()


@dataclass(frozen=True, slots=True)
class HeldLease:
    """A lease that the client keeps alive. `lost` is set as soon as the lease may have expired, and
    at the next renewal if another client has revoked it. A lost lease is not renewed any more."""

    id: int
    ttl_ms: int
    lost: asyncio.Event


class _Renewals:
    """The renewals of a held lease, which certainly lasts until `_until_s`."""

    def __init__(self, leases: Leases, lease: KeyLease, sent_at_s: float) -> None:
        self._leases = leases
        self._lease = lease
        self._until_s = sent_at_s + lease.ttl_ms / 1_000
        self.lost = LostEvent(lambda: self._until_s, asyncio.get_running_loop())

    async def run(self) -> None:
        ttl_s = self._lease.ttl_ms / 1_000
        try:
            while not self.lost.is_set():
                # The next renewal is due when a third of the TTL has passed.
                await asyncio.sleep(max(self._until_s - ttl_s * 2 / 3 - clock.now_s(), _RETRY_S))
                sent_at_s = clock.now_s()
                if await self._renew() and not self.lost.is_set():
                    self._until_s = sent_at_s + ttl_s
        except NotFoundError, ClientClosedError, TimeoutError:
            return
        finally:
            self.lost.set()

    async def _renew(self) -> bool:
        if self.lost.is_set():
            return False
        try:
            async with asyncio.timeout(self._until_s - clock.now_s()):
                await self._leases.keep_alive(self._lease.id)
        except NotFoundError, ClientClosedError:
            raise
        except CoordError:
            return False
        return True


async def confine_lease(core: ClientContext, lease_id: int, timeout_ms: Duration | None) -> None:
    """Raise InvalidArgumentError if a lease has a key outside the client's namespace."""
    if allowed_prefix(core):
        with contextlib.suppress(PermissionDeniedError):  # then the caller's role decides
            await Leases(core).get(lease_id, keys=True, timeout_ms=timeout_ms)


class Leases:
    """Grant, renew and revoke leases. When a lease ends, the keys that were put with it are
    deleted in one revision. A lease does not depend on the client that was granted it."""

    def __init__(self, core: ClientContext) -> None:
        self._core = core
        self._keeping: set[asyncio.Task[None]] = set()

    async def grant(
        self, ttl_ms: Duration, *, lease_id: int = 0, timeout_ms: Duration | None = None
    ) -> KeyLease:
        """Create a lease that expires unless it is renewed. The TTL is rounded up to whole seconds,
        and is at least 2 s. Pass `lease_id` to choose its ID; FailedPreconditionError is raised if
        that is in use."""
        wanted_ms = to_ms(ttl_ms)
        if wanted_ms <= 0:
            raise ValueError(f"ttl_ms must be positive, not {wanted_ms}")
        request = pb.LeaseGrantRequest(TTL=-(-wanted_ms // 1_000), ID=lease_id)
        deadline = self._core.deadline(timeout_ms)
        reply = await self._core.writer.write_with_metadata(GRANT, request, deadline)
        return KeyLease(reply.ID, reply.TTL * 1_000)

    async def keep_alive(self, lease_id: int, *, timeout_ms: Duration | None = None) -> int:
        """Renew a lease once, and return its TTL in milliseconds. Raises NotFoundError if it has
        ended."""
        request = pb.LeaseKeepAliveRequest(ID=lease_id)
        reply = await self._core.caller.call(RENEW, request, self._core.deadline(timeout_ms))
        if reply.TTL <= 0:
            message = f"lease {lease_id} has expired, was revoked or never existed"
            raise NotFoundError(message, "LEASE_NOT_FOUND", {"lease": str(lease_id)})
        return reply.TTL * 1_000

    async def revoke(self, lease_id: int, *, timeout_ms: Duration | None = None) -> bool:
        """End a lease and delete its keys. Returns False if it had already ended."""
        await confine_lease(self._core, lease_id, timeout_ms)
        request = pb.LeaseRevokeRequest(ID=lease_id)
        deadline = self._core.deadline(timeout_ms)
        try:
            await self._core.writer.write_with_metadata(REVOKE, request, deadline)
        except NotFoundError:
            return False
        return True

    async def get(
        self, lease_id: int, *, keys: bool = False, timeout_ms: Duration | None = None
    ) -> LeaseInfo | None:
        """Return a lease, or None if it has ended. With `keys`, include its keys."""
        request = pb.LeaseTimeToLiveRequest(ID=lease_id, keys=keys)
        reply = await self._core.read(GET, request, timeout_ms)
        if reply.TTL < 0:
            return None
        for key in reply.keys:
            check_key(self._core, key)
        return LeaseInfo(lease_id, reply.grantedTTL * 1_000, reply.TTL * 1_000, tuple(reply.keys))

    async def list(self, *, timeout_ms: Duration | None = None) -> builtins.list[int]:
        """Return the IDs of all leases, in ascending order."""
        reply = await self._core.read(LIST, pb.LeaseLeasesRequest(), timeout_ms)
        return [lease.ID for lease in reply.leases]

    @contextlib.asynccontextmanager
    async def hold(
        self, ttl_ms: Duration = 10_000, *, timeout_ms: Duration | None = None
    ) -> AsyncIterator[HeldLease]:
        """Grant a lease, keep it alive for the duration of a block, and then revoke it. If the
        cluster cannot be reached at the end, the lease is left to expire."""
        sent_at_s = clock.now_s()
        lease = await self.grant(ttl_ms, timeout_ms=timeout_ms)
        renewals = _Renewals(self, lease, sent_at_s)
        held = HeldLease(lease.id, lease.ttl_ms, renewals.lost)
        keeping = asyncio.create_task(renewals.run())
        self._keeping.add(keeping)
        keeping.add_done_callback(self._keeping.discard)
        try:
            yield held
        finally:
            keeping.cancel()
            held.lost.set()
            with contextlib.suppress(CoordError):
                within_ms = min(to_ms(timeout_ms) or self._core.timeout_ms, held.ttl_ms)
                await self.revoke(held.id, timeout_ms=within_ms)

    async def _close(self) -> None:
        for keeping in self._keeping:
            keeping.cancel()
        await asyncio.gather(*self._keeping, return_exceptions=True)
