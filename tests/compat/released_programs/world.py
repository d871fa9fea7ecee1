"""The outside world of the programs: fake services, and a ledger of the calls that reached them.

This module, like the programs and the runner, also runs on the last release. It uses only its API.
"""

from __future__ import annotations

import asyncio
import itertools
import threading
from dataclasses import dataclass
from typing import Any

from agentnode import PermanentError, SideEffectNotDoneError, current_context
from coord.integrations.usage import charge_usage
from coord.testing import LocalCluster

_MAX_CHILDREN = 4


class OutageError(Exception):
    """An injected failure. No program catches it, so it fails the attempt."""


class RefusedError(Exception):
    """A failure that a program expects and handles."""


@dataclass(frozen=True)
class Call:
    """A line of the ledger. `points` counts the crash points that had passed when it was made."""

    text: str
    points: int
    is_effect: bool


class World:
    """The state of the services during one run. It survives crashes of the worker."""

    def reset(self, cluster: LocalCluster, outage_at: int | None) -> None:
        """Start a run in which the request with the number `outage_at` fails."""
        self.cluster = cluster
        self.calls: list[Call] = []
        self.requests = 0
        self.state: dict[str, Any] = {}  # files, caches and databases
        self.serial_numbers = itertools.count(1)
        self._outage_at = outage_at
        self._lock = threading.Lock()

    def request(self, error: type[Exception] = OutageError) -> None:
        """Count a request to a service, and raise `error` if the outage hits it."""
        with self._lock:
            self.requests += 1
            if self.requests == self._outage_at:
                raise error("the service is unavailable")

    def note(self, text: str, *, is_effect: bool = False) -> None:
        """Add a line to the ledger."""
        self.calls.append(Call(text, len(self.cluster.points), is_effect))

    def has(self, text: str) -> bool:
        """Return whether the ledger has this line."""
        return any(call.text == text for call in self.calls)


world = World()


def now() -> int:
    """Return a timestamp that differs on every call, like `time.time_ns()`."""
    return int(world.cluster.now.timestamp()) * 1_000 + next(world.serial_numbers)


def token() -> str:
    """Return a new access token."""
    return f"token-{next(world.serial_numbers)}"


def first_time(name: str) -> bool:
    """Return True for the first call with this name, and False afterward."""
    is_first = name not in world.state
    world.state[name] = True
    return is_first


def fail_once(name: str = "failure") -> None:
    """Fail the first attempt that gets here."""
    if first_time(name):
        raise ConnectionError("connection reset")


def ping() -> None:
    """Make a request that has no effect, so that an outage can fail the attempt at this line."""
    world.request()


def child_runs(text: str) -> None:
    """Add the calling task to the ledger, once for all its attempts."""
    if first_time(f"task {current_context().task_id}"):
        world.note(f"child {text}", is_effect=True)
    # A parent that starts another child on every resume would otherwise never finish.
    if sum(call.text.startswith("child ") for call in world.calls) > _MAX_CHILDREN:
        raise PermanentError("the program has started too many children")


async def work(text: str, seconds: float = 1, **ignored: object) -> str:
    """Call a free service. The ledger omits `ignored`, such as a token or a timestamp."""
    world.request()
    await asyncio.sleep(seconds)
    world.note(text)
    return f"{text} ok"


async def refuse(text: str) -> str:
    """Call a service that always refuses."""
    await work(text)
    raise RefusedError(text)


async def ask(prompt: str, seconds: float = 1, **ignored: object) -> str:
    """Call a model, and report its usage. This makes the enclosing step a paid one."""
    await work(f"ask {prompt}", seconds)
    charge_usage(current_context(), None, {"prompt_tokens": 10, "completion_tokens": 5})
    return f"re: {prompt}"


async def act(text: str, **ignored: object) -> str:
    """Perform an action that must never be repeated, such as a payment."""
    await asyncio.sleep(1)
    return act_blocking(text)


async def act_idempotently(text: str, **ignored: object) -> str:
    """Perform an action at a provider that discards duplicates."""
    return f"{text} ok" if world.has(text) else await act(text)


def work_blocking(text: str, **ignored: object) -> str:
    """The blocking form of `work`."""
    world.request()
    world.note(text)
    return f"{text} ok"


def act_blocking(text: str) -> str:
    """The blocking form of `act`."""
    world.request(SideEffectNotDoneError)
    world.note(text, is_effect=True)
    return f"{text} ok"
