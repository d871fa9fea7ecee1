"""The background cleanup after cancelled calls and lost grants.

All calls of one holder for one name share a single grant in the cluster. A cleanup that overlapped
such a call could release the grant that the call returns, so the two take turns."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager

from coord.client.transport.errors import UnavailableError
from coord.client.transport.retry import Deadline

Contender = tuple[str, str, str | None]
"""The kind, the name and the holder."""
Cleanup = Callable[[], Coroutine[None, None, None]]


class Cleanups:
    """The cleanups of one client. `is_held` says whether a contender has a valid grant."""

    def __init__(self, is_held: Callable[[Contender], bool]) -> None:
        self._is_held = is_held
        self._calls: Counter[Contender] = Counter()
        self._deferred: dict[Contender, Cleanup] = {}
        self._running: dict[Contender, set[asyncio.Task[None]]] = {}

    async def wait(self, contender: Contender, deadline: Deadline) -> None:
        """Return once no cleanup of a contender is running."""
        while running := self._running.get(contender):
            if (await asyncio.wait(running, timeout=deadline.remaining_s))[1]:
                raise UnavailableError(
                    "the cluster did not confirm the end of an earlier attempt of holder "
                    f"{contender[2]!r} for {contender[1]!r} within {deadline.timeout_ms} ms: "
                    "try again",
                    "UNREACHABLE",
                    retryable=True,
                )

    @contextmanager
    def calling(self, contender: Contender) -> Iterator[None]:
        """Defer a contender's cleanups while a call runs. Enter this directly after `wait`."""
        self._calls[contender] += 1
        try:
            yield
        finally:
            self._calls[contender] -= 1
            if not self._calls[contender]:
                del self._calls[contender]
                if deferred := self._deferred.pop(contender, None):
                    self.add(contender, deferred)

    def is_calling(self, contender: Contender) -> bool:
        return contender in self._calls

    def add(self, contender: Contender, cleanup: Cleanup) -> None:
        """Run a cleanup after the contender's last call, unless it has a grant by then. Of several
        that are deferred, only the latest runs."""
        if self.is_calling(contender):
            self._deferred[contender] = cleanup
        elif not self._is_held(contender):
            task = asyncio.get_running_loop().create_task(cleanup())
            self._running.setdefault(contender, set()).add(task)
            task.add_done_callback(lambda _: self._remove(contender, task))

    def _remove(self, contender: Contender, task: asyncio.Task[None]) -> None:
        self._running[contender].remove(task)
        if not self._running[contender]:
            del self._running[contender]

    async def close(self) -> None:
        tasks = [task for running in self._running.values() for task in running]
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks)
