"""Shares for client addresses, which stand in for users until a request is authenticated."""

from __future__ import annotations

import asyncio
import ipaddress
import time
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final
from weakref import WeakValueDictionary

from coord.client.transport.errors import CoordError
from coord.common.ratelimit import Rates
from coord.web.errors import busy

# Below the nodes' limits for one host, which all logins through this process share.
_FAILED_LOGINS: Final = 8
_FAILED_LOGINS_PER_S: Final = 0.1
_LOGIN_WAIT_S: Final = 5


def address_of(client: tuple[str, int] | None) -> str:
    """Return the host of an ASGI client. An IPv6 host can use its whole /64 network."""
    host = client[0] if client else ""
    if ":" not in host:
        return host
    try:
        address = ipaddress.IPv6Address(host)
    except ValueError:
        return host
    return str(address.ipv4_mapped or ipaddress.IPv6Address(int(address) >> 64 << 64))


class Capacity:
    """Any address can take up to `limit`. A quarter more is a reserve for the addresses that hold
    no more than it has left."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._used = 0
        self._held: Counter[str] = Counter()

    def add(self, address: str, amount: int) -> None:
        """Count an amount, or release a negative one."""
        self._used += amount
        self._held[address] += amount
        if not self._held[address]:
            del self._held[address]

    def is_exceeded_by(self, address: str) -> bool:
        """Return whether an address holds more than it may."""
        free = self._limit + self._limit // 4 - self._used
        return self._used > self._limit and self._held[address] > free


class LoginLimits:
    """Keeps one address from using up the failed logins that the nodes allow this process."""

    def __init__(self) -> None:
        self._by_user = Rates(time.monotonic, burst=_FAILED_LOGINS, per_s=_FAILED_LOGINS_PER_S)
        self._all = Rates(time.monotonic, burst=2 * _FAILED_LOGINS, per_s=_FAILED_LOGINS_PER_S)
        self._turns: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    @asynccontextmanager
    async def attempt(self, client: tuple[str, int] | None, user: str) -> AsyncIterator[None]:
        """Run a login after the address's earlier ones. Raises BusyError."""
        address = address_of(client)
        pair = f"{address} {user[:256]}"
        async with self._turn(address):
            if self._by_user.wait_s(pair) or self._all.wait_s(address):
                raise busy("too many failed login attempts from this address")
            try:
                yield
            except CoordError as error:
                if not error.retryable:
                    self._by_user.take(pair)
                    self._all.take(address)
                raise

    @asynccontextmanager
    async def _turn(self, address: str) -> AsyncIterator[None]:
        turn = self._turns.setdefault(address, asyncio.Lock())
        try:
            async with asyncio.timeout(_LOGIN_WAIT_S):
                await turn.acquire()
        except TimeoutError:
            raise busy("too many logins from this address are in progress") from None
        try:
            yield
        finally:
            turn.release()
