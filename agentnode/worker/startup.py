"""A worker's start. It gives up on a cluster that is down, but waits for a busy one: exiting and
restarting would only add to the load."""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Awaitable, Callable
from typing import Final

from agentnode.base.logs import get_logger
from agentnode.base.ports import CoordError, is_worth_repeating
from agentnode.config import WorkerConfig
from agentnode.handler.nondeterminism.scan import scan
from agentnode.handler.registry import Registry
from coord.client import Client
from coord.client.transport.retry import Deadline

RETRY_S: Final = 0.5
_BUSY_REASONS: Final = ("BUSY", "DEADLINE", "DEADLINE_EXCEEDED", "OUTCOME_UNKNOWN", "UNREACHABLE")


async def open_session(client: Client, connect_timeout_ms: int) -> None:
    """Open the worker's session. Raises CoordError."""
    deadline = Deadline(max(connect_timeout_ms, 1))
    timeout_ms: int | None = deadline.timeout_ms
    while True:
        try:
            await client.open_session(timeout_ms=timeout_ms)
        except CoordError as error:
            if is_worth_repeating(error) and deadline.remaining_s > 2 * RETRY_S:
                timeout_ms = deadline.remaining_ms - int(RETRY_S * 1_000)
            elif keeps_waiting(client, error):
                timeout_ms = None
            else:
                raise
        else:
            return
        await asyncio.sleep(RETRY_S)


async def retry_at_start(
    client: Client, call: Callable[[], Awaitable[None]], config: WorkerConfig, stop: asyncio.Event
) -> None:
    """Make a call that the worker needs, and wait for the cluster as long as `open_session` does.
    Return early if the worker is stopped. Raises CoordError."""
    deadline = Deadline(max(config.connect_timeout_ms, 1))
    while not stop.is_set():
        try:
            return await call()
        except CoordError as error:
            if not is_worth_repeating(error):
                raise
            if deadline.remaining_s <= RETRY_S and not keeps_waiting(client, error):
                raise
        await asyncio.sleep(RETRY_S)
    return None


async def claim_stored_data(client: Client, registry: Registry | None) -> None:
    """Record which stored data the code owns, and log the declarations that are held back. Each of
    them asks again before it acts, so a refusal is left to it."""
    while registry is not None:
        try:
            return await registry._owners.claim(client)
        except CoordError as error:
            if not is_worth_repeating(error):
                return None
        except Exception:
            get_logger("agentnode.worker").exception("could not record who owns stored data")
            return None
        await asyncio.sleep(RETRY_S)
    return None


def keeps_waiting(client: object, last_error: CoordError | None) -> bool:
    """Return whether the cluster is only busy, and log that if so."""
    if last_error is not None and last_error.reason not in _BUSY_REASONS:
        return False
    if not (isinstance(client, Client) and client._discovery.leader_responded()):
        return False
    get_logger("agentnode.worker").warning("the cluster is busy; still registering")
    return True


def warn_of_nondeterminism(registry: Registry | None) -> None:
    """Scan the handlers before their first tasks, and log the findings. A mistake must not stop
    the worker, which has other handlers and runs in flight."""
    if registry is not None:
        for handler in registry:
            found = scan(registry, handler)
            for text in (*found.mistakes, *found.warnings):
                _warn_once(text)


@functools.lru_cache(1_000)
def _warn_once(text: str) -> None:
    """A notebook or a test starts many workers for the same handlers."""
    get_logger("agentnode.worker").warning(text)
