"""The declaration of `Agent(events_topic=...)` for the queues of a worker.

The worker keeps checking the topic, so that it is right again after a rollback, after a worker of
the previous release has restarted during a deploy, and after the queue was deleted. It never
replaces the topic of a queue that it shares with another application. As with versions, two workers
belong to one application if they handle a common task type."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from agentnode.base.logs import get_logger
from agentnode.base.ports import CoordError, is_worth_repeating
from agentnode.base.version import running_version
from agentnode.errors import WorkerRefusedError
from agentnode.handler.registry import Registry
from agentnode.worker.standby import STANDBY_S, is_on_standby
from coord.client import Client, NotFoundError, PermissionDeniedError, QueueInfo, WorkerInfo
from coord.common import clock
from coord.common.advice import cited

_RETRY_S: Final = 0.5
_CHECK_S: Final = 30.0

log = get_logger("agentnode.worker")


class EventsDeclarer:
    """Sets the topic of each queue. The worker waits for `tried` before it claims a task, so that
    the events of its first tasks are published, and does not start if there is a `refusal`."""

    def __init__(self, client: Client, registry: Registry | None, queues: Sequence[str]) -> None:
        self.tried = asyncio.Event()
        self.refusal: WorkerRefusedError | None = None
        self._client = client
        self._topic = "" if registry is None else registry._events_topic
        self._types = set(() if registry is None else registry.types)
        self._queues = queues if self._topic else ()
        self._dropped: dict[str, int] = {}  # by queue, when its topic was last found or set
        self._introduced: set[str] = set()  # the queues that had no topic when the worker started
        self._errors: dict[str, str] = {}  # the reason that was last logged for a queue
        if not self._queues:
            self.tried.set()

    async def run(self, offered: asyncio.Event) -> None:
        """Keep the topics set, until cancelled. The worker's offer makes its version known."""
        if self._queues and running_version.get() is not None:
            await offered.wait()
        started_s = clock.now_s()
        while self._queues:
            wait_s = min(await asyncio.gather(*map(self._attempt, self._queues)))
            if wait_s != _RETRY_S:
                self.tried.set()
                if clock.is_virtual():  # a test that lets a year pass must not take a million reads
                    wait_s = max(wait_s, (clock.now_s() - started_s) / 4)
            await asyncio.sleep(wait_s)

    async def _attempt(self, queue: str) -> float:
        """Return after how many seconds to check again."""
        try:
            found = await self._find(queue)
            current = "" if found is None else found.events_topic
            if current not in ("", self._topic):
                workers = [one for one in await self._client.workers.list() if queue in one.queues]
                if self._has_rival(queue, workers):
                    self._report_rival(queue, current)
                    return _CHECK_S
                if await self._is_superseded(workers):
                    return _CHECK_S
            # The subscribers of a version on standby do not run, so it must not divert events.
            if current and await is_on_standby(self._client):
                return STANDBY_S
            await self._declare(queue, found)
            if not current and not self.tried.is_set() and queue not in self._introduced:
                self._introduced.add(queue)
                return _RETRY_S  # another application may be starting too, and is not listed yet
        except CoordError as error:
            if is_worth_repeating(error):
                return _RETRY_S
            self._report(queue, error)
        else:
            self._errors.pop(queue, None)
        return _CHECK_S

    def _has_rival(self, queue: str, workers: Sequence[WorkerInfo]) -> bool:
        """Return whether another application may depend on the queue's present topic."""
        if queue in self._introduced and not self.tried.is_set():
            return True
        return any(one.types and self._types.isdisjoint(one.types) for one in workers)

    async def _is_superseded(self, workers: Sequence[WorkerInfo]) -> bool:
        """Without versions, the newest worker decides, so a rolling deploy switches only once."""
        if not self.tried.is_set() or running_version.get() is not None:
            return False
        own = await self._client.open_session()
        return any(one.session_id > own for one in workers)

    async def _find(self, queue: str) -> QueueInfo | None:
        try:
            return await self._client.queues.get(queue)
        except NotFoundError:
            return None

    async def _declare(self, queue: str, found: QueueInfo | None) -> None:
        seen = self._dropped.get(queue)
        if found is None or found.events_topic != self._topic:
            await self._client.queues.configure(queue, events_topic=self._topic)
            self._dropped[queue] = 0
            if found is not None and found.events_topic:
                log.warning(
                    "replaced the queue's events_topic",
                    queue=queue,
                    previous=found.events_topic,
                    topic=self._topic,
                )
            return
        # Events are published with the rights of the user who set the topic, and a deploy may
        # retire that user. Setting it can also reset the count, which must not hide other drops.
        dropped = found.events_dropped_total
        if dropped != seen and (found.events_drop_reason == "denied" or not dropped):
            with suppress(PermissionDeniedError):  # an operator has set it
                await self._client.queues.configure(queue, events_topic=self._topic)
        self._dropped[queue] = dropped

    def _command(self, queue: str) -> str:
        return cited("coord queue set", queue, ("--events-topic", self._topic))

    def _report_rival(self, queue: str, current: str) -> None:
        text = (
            f"queue {queue!r} cannot publish its events to {self._topic!r}: it publishes them to"
            f" {current!r}, and another application works on it. Give both the same events_topic,"
            f" or separate queues. To rename the topic for both, run {self._command(queue)}"
        )
        self._fail(queue, text, text, is_fatal=True)

    def _report(self, queue: str, error: CoordError) -> None:
        """A worker that has started continues, and so does one whose work may free a quota."""
        text = f"queue {queue!r} cannot publish its events to {self._topic!r}: {error}"
        is_denied = isinstance(error, PermissionDeniedError)
        if is_denied:
            command = self._command(queue)
            text += (
                ". The worker needs `read` and `work` on the queue and `submit` on the topic, and"
                " `read` on workers to replace another topic. Without the last two, or to replace"
                f" an operator's topic, let one run {command}"
            )
        self._fail(queue, text, error.reason, is_fatal=is_denied)

    def _fail(self, queue: str, text: str, reason: str, *, is_fatal: bool) -> None:
        if is_fatal and not self.tried.is_set():
            self.refusal = WorkerRefusedError(text)
        elif self._errors.get(queue) != reason:
            self._errors[queue] = reason
            log.error("could not set the queue's events_topic", error=text)
