"""Login: the comparison of passwords.

To compare one takes some 50 ms of a processor and 20 MB, so it happens in a thread, a few at a
time. Wrong passwords are counted by user and by host. Once a user has logged in from a host,
only the count of that pair applies, so that guesses by others cannot lock the user out. An unknown
user takes as long as a known one."""

from __future__ import annotations

import asyncio
import time
from collections import OrderedDict
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from coord.common.ratelimit import Rates
from coord.node.runtime import errors
from coord.security.passwords import is_password, nobodys_hash

AT_ONCE: Final = 2
MAX_WAITING: Final = 64
_MAX_WAITING_PER_PAIR: Final = 48
_RETRY_AFTER_MS: Final = 1_000
_BURST: Final = 10  # wrong passwords at once
_PER_S: Final = 0.2
_MAX_NAME_CHARS: Final = 256
_MAX_KNOWN_PAIRS: Final = 10_000


def _check_failures(counts: list[tuple[Rates, str]]) -> None:
    if wait_s := max(rates.wait_s(key) for rates, key in counts):
        raise errors.too_fast("too many failed login attempts", wait_s)


class Logins:
    """The comparisons on one node."""

    def __init__(self) -> None:
        self._threads = ThreadPoolExecutor(AT_ONCE, "coord-login")
        self._turns = asyncio.Semaphore(AT_ONCE)
        self._waiting: list[str] = []  # the pair of each login in progress
        self._by_user = Rates(time.monotonic, burst=2 * _BURST, per_s=2 * _PER_S)
        self._by_host = Rates(time.monotonic, burst=2 * _BURST, per_s=_PER_S)
        # Half of the count by user, so that a single host cannot exhaust that.
        self._by_pair = Rates(time.monotonic, burst=_BURST, per_s=_PER_S)
        self._known_pairs: OrderedDict[str, None] = OrderedDict()
        self._nobodys_hash = ""

    async def check(self, user: str, password: str, password_hash: str, connection: str) -> bool:
        """Return whether the password of a user is right. `password_hash` is empty if there is no
        such user, or it has no password. Raises CallError BUSY after too many wrong ones."""
        host = connection.rpartition(":")[0]
        user = user[:_MAX_NAME_CHARS]  # it is kept, and has not been validated
        pair = f"{host} {user}"
        counts = [(self._by_pair, pair)]
        if pair not in self._known_pairs:
            counts += [(self._by_user, user), (self._by_host, host)]
        _check_failures(counts)
        if len(self._waiting) >= MAX_WAITING or self._waiting.count(pair) >= _MAX_WAITING_PER_PAIR:
            raise errors.busy(_RETRY_AFTER_MS)
        self._waiting.append(pair)
        try:
            async with self._turns:  # a login counts as failed only once its comparison begins
                _check_failures(counts)
                for rates, key in counts:
                    rates.take(key)
                is_right = await asyncio.get_running_loop().run_in_executor(
                    self._threads, self._compare, password, password_hash
                )
        finally:
            self._waiting.remove(pair)
        if is_right:
            for rates, key in counts:
                rates.give_back(key)
            self._known_pairs[pair] = None
            self._known_pairs.move_to_end(pair)
            if len(self._known_pairs) > _MAX_KNOWN_PAIRS:
                self._known_pairs.popitem(last=False)
        return is_right

    def _compare(self, password: str, password_hash: str) -> bool:
        if not self._nobodys_hash:
            self._nobodys_hash = nobodys_hash()
        return is_password(password, password_hash or self._nobodys_hash) and bool(password_hash)
