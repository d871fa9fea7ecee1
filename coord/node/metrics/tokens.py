"""The time at which the next user is left without a token.

Only a user's last API token counts, and only if it was issued for a week or more: short-lived
tokens are meant to expire. `coord doctor` applies the same rule, and names the tokens."""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Final

from coord.core.auth.records import TokenKind
from coord.core.auth.state import AuthTables, auth_tables
from coord.core.state import State
from coord.node.metrics.pacing import Pacer

LONG_LIVED_MS: Final = 7 * 86_400_000
ROWS_PER_SCRAPE: Final = 10_000  # users and tokens


class TokenExpiry:
    """A scrape visits a bounded number of users, and the next one continues. `unix_s` is the result
    of the last complete pass, or None if there is no such pass or no such token."""

    def __init__(self) -> None:
        self.unix_s: float | None = None
        self._term = 0
        self._after_user = ""
        self._earliest_ms = math.inf

    async def refresh(self, state: Callable[[], State], term: int, pacer: Pacer) -> None:
        """Continue the pass. The state may change during a pause, so no iterator outlives one."""
        if term != self._term:  # another node may have led for a long time
            self._term, self.unix_s = term, None
            self._begin_pass()
        rows = 0
        while rows < ROWS_PER_SCRAPE:
            await pacer.pause()
            tables = auth_tables(state())
            user = next(tables.users.keys_between(self._after_user, inclusive=(False, False)), None)
            if user is None:
                self.unix_s = None if math.isinf(self._earliest_ms) else self._earliest_ms / 1000
                self._begin_pass()
                return
            self._after_user = user
            self._earliest_ms = min(self._earliest_ms, _expiry_ms(tables, user))
            rows += 1 + len(tables.tokens_by_user.get(user, ()))

    def _begin_pass(self) -> None:
        self._after_user, self._earliest_ms = "", math.inf


def _expiry_ms(tables: AuthTables, user: str) -> float:
    """Of tokens that expire together, such as a parent and its children, the oldest counts."""
    tokens = (tables.tokens[serial] for serial in tables.tokens_by_user.get(user, ()))
    last = max(
        (one for one in tokens if one.kind is TokenKind.API),
        key=lambda one: one.expires_wall_ms or math.inf,
        default=None,
    )
    if last is None or tables.users[user].disabled:
        return math.inf
    is_long_lived = last.expires_wall_ms - last.created_wall_ms >= LONG_LIVED_MS
    return last.expires_wall_ms if is_long_lived else math.inf
