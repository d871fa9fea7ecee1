"""Admission control for a worker whose steps are recorded more slowly than it produces them.

An overloaded cluster records only so many steps a second. If a worker keeps filling its slots then,
those steps are spread over more and more tasks, so that hardly any task finishes, and renewing all
their leases uses up the remaining capacity. Tasks that stay in the queue cost nothing. So the
worker limits its tasks while large journal writes are slow, and lifts the limit step by step after.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from coord.client.tasks.slots import Slots
from coord.client.transport.congestion import MANY_STEPS, SLOW_S, StepWrites

_DECREASE: Final = 0.75  # after each slow write, down to `MANY_STEPS`
_INCREASE: Final = 1.25  # after each second without congestion


class Admission:
    """The limit on one worker's slots, from `start` until `stop`. `take_back` withdraws the slots
    that a node may fill, and `offer` tells the node about further ones."""

    def __init__(
        self,
        writes: StepWrites,
        slots: Slots,
        take_back: Callable[[], None],
        offer: Callable[[], None],
    ) -> None:
        self._writes = writes
        self._slots = slots
        self._take_back = take_back
        self._offer = offer
        self._timer: asyncio.TimerHandle | None = None

    def start(self) -> None:
        self._writes.listeners.append(self._lower)

    def stop(self) -> None:
        """Stop changing the limit. Idempotent."""
        if self._lower in self._writes.listeners:
            self._writes.listeners.remove(self._lower)
        if self._timer is not None:
            self._timer.cancel()

    def _lower(self) -> None:
        slots = self._slots
        if slots.total <= MANY_STEPS:
            return
        if not slots.is_limited:
            logging.getLogger("coord").warning(
                "recording steps takes more than %g s, so this worker starts fewer tasks until it "
                "is faster; check the CPU and disk load of the nodes and of this worker",
                SLOW_S,
            )
        slots.limit = max(MANY_STEPS, int(min(slots.active, slots.limit) * _DECREASE))
        if slots.stated_beyond_limit > MANY_STEPS:  # a few are not worth a new stream
            self._take_back()
        if self._timer is None:
            self._raise_later()

    def _raise_later(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(SLOW_S, self._raise)

    def _raise(self) -> None:
        self._timer = None
        if not self._writes.is_congested:
            self._slots.raise_limit(_INCREASE)
            self._offer()
        if self._slots.is_limited:
            self._raise_later()
