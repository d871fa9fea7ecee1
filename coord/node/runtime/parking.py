"""Waiting in the claim queue, for tasks of asyncio."""

from __future__ import annotations

import asyncio
from typing import Any

from coord.core.batch import Reply
from coord.node.runtime.claim_queue import Claimant, ClaimQueue


async def park(
    claims: ClaimQueue[asyncio.Future[Any]],
    claimant: Claimant,
    timeout_s: float,
    *,
    first: bool = False,
) -> bool | Reply:
    """Wait in line. True: it is let through (`leave` must follow); False: time is over; or its
    reply, if a match has answered it.

    `first`: in front. Raises what `ClaimQueue.end_all` was given."""
    claim = claims.park(claimant, timeout_s, first=first)
    try:
        turn: bool | Reply = await claim.turn
    except asyncio.CancelledError:
        claims.give_up(claim)
        raise
    return turn
