"""The order in which a coroutine handler observes outcomes.

Outcomes are released one at a time, lowest journal position first, and each only after the handler
has reacted to the one before. The rule is the same for new and for replayed outcomes, so races end
as they did before. A position that no call has asked for is skipped."""

from __future__ import annotations

import asyncio
import heapq
import itertools
from collections.abc import Callable
from typing import Final

from agentnode.replay.execution.branches import Branches
from agentnode.replay.execution.pacing import Pacer

# The handler has reacted once none of its tasks has started, ended or made a call for so many
# iterations of the event loop. A completion takes two or three to reach the parent task.
_QUIET_ITERATIONS: Final = 6
_MAX_ITERATIONS: Final = 512  # for a handler that never becomes quiet


class Turn:
    """The turn of one outcome. Unlike a future, it survives the cancellation of its waiter.

    While `blocked` is set, the turn holds up all later ones. It is called once the turn is next.

    An outcome `is_hidden` if it only leads the SDK to its next call. The handler cannot react to
    it, so consecutive ones are released together, and their next requests share a batch."""

    __slots__ = ("_waiter", "blocked", "done", "error", "is_hidden", "is_next")

    def __init__(self) -> None:
        self.done = False
        self.error: BaseException | None = None
        self.blocked: Callable[[], None] | None = None
        self.is_hidden = self.is_next = False
        self._waiter: asyncio.Future[None] | None = None

    async def wait(self) -> None:
        """Return when the turn has come, or raise its error."""
        if not self.done:
            self._waiter = asyncio.get_running_loop().create_future()
            await self._waiter
        if self.error is not None:
            raise self.error

    def finish(self, error: BaseException | None = None) -> None:
        """Wake the waiter, and withdraw the turn from the order."""
        if not self.done:
            self.done, self.error = True, error
            if self._waiter is not None and not self._waiter.done():
                self._waiter.set_result(None)


class Order:
    """The turns of one run. It belongs to the event loop."""

    def __init__(self, branches: Branches) -> None:
        self._branches = branches
        self._turns: list[tuple[float, int, Turn]] = []
        self.pacer = Pacer()
        self._numbers = itertools.count()
        self._first: list[Callable[[], None]] = []
        self._last: list[Turn] = []
        self._quiet = 0
        self._iterations = 0
        self._running = False
        self._loop: asyncio.AbstractEventLoop
        self.on_quiet: Callable[[], None] | None = None  # called whenever the handler has reacted
        self.is_open = False  # otherwise every turn comes immediately
        branches.on_activity = self.activity

    def activity(self) -> None:
        """Note that the handler is still reacting."""
        self._quiet = 0

    @property
    def is_free(self) -> bool:
        """True if a new outcome need not wait for its turn."""
        return not self.is_open or (self._branches.alone and not self._turns)

    @property
    def is_busy(self) -> bool:
        """True if several branches have yet to react to an outcome."""
        return self.is_open and not self._branches.alone and (self._running or bool(self._turns))

    def add(self, turn: Turn, position: float) -> None:
        """Release the turn when it has the lowest position."""
        if turn.done:
            return
        if not self.is_open or (self.is_free and turn.blocked is None):
            turn.finish()
            return
        heapq.heappush(self._turns, (position, next(self._numbers), turn))
        self.resume()

    def when_quiet(self, callback: Callable[[], None]) -> None:
        """Call back once the handler has reacted, before the next turn is released."""
        self._first.append(callback)
        self.resume()

    async def drained(self) -> None:
        """Return when every turn has been released and the handler has reacted."""
        if self.is_open and (self._turns or self._first or not self._branches.alone):
            turn = Turn()
            self._last.append(turn)
            self.resume()
            await turn.wait()

    def resume(self) -> None:
        """Look at the turns again."""
        if not self._running:
            self._running = True
            self._loop = asyncio.get_running_loop()
            self._loop.call_soon(self._iterate)

    def close(self) -> None:
        """Stop ordering, because the handler has ended or is being unwound."""
        self.is_open, self.on_quiet = False, None
        for _, _, turn in sorted(self._turns):
            turn.finish(None if turn.blocked is None else asyncio.CancelledError())
        self._turns.clear()

    def _iterate(self) -> None:
        self._quiet += 1
        self._iterations += 1
        is_reacting = self._quiet < _QUIET_ITERATIONS and self._iterations < _MAX_ITERATIONS
        if is_reacting and not self._branches.alone:
            self._loop.call_soon(self._iterate)
            return
        self._running = False
        if self.on_quiet is not None:
            self.on_quiet()
        if self._advance():
            self.resume()

    def _advance(self) -> bool:
        """Give the handler the next thing to react to. Return False if there is none."""
        self._iterations = 0
        if self._first:
            callbacks, self._first = self._first, []
            for callback in callbacks:
                callback()
            self.activity()
            return True
        while self._turns and self._turns[0][2].done:
            heapq.heappop(self._turns)
        if not self._turns:
            while self._last:
                self._last.pop().finish()
            return False
        turn = self._turns[0][2]
        if turn.blocked is not None:
            if not turn.is_next:
                turn.is_next = True
                turn.blocked()
            return False
        turn.finish()
        while turn.is_hidden and self._turns and self._turns[0][2].is_hidden:
            heapq.heappop(self._turns)[2].finish()
        self.activity()
        return True
