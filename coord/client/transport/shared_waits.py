"""Shared polls for a client that awaits many tasks, each in a call of its own.

A stream carries a limited number of calls, and all of them are retried when the leader fails. So
waits that begin together share one `Tasks.Wait`. Sharing is only a shortcut: if anything concerns a
single wait, such as its deadline or a missing permission, its caller gets None and polls by itself.
That includes a task that could finish and be purged between two polls, which only the node knows.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final, NamedTuple

from coord.client.transport.channel import ClientMethod
from coord.client.transport.errors import CoordError
from coord.client.transport.long_polls import LongPolls
from coord.pb import task_pb2 as pb

# These calls share a stream, so tasks that finish together are reported in one message.
WAIT_TASK = ClientMethod("/coord.v1.Tasks/Wait", pb.WaitTasksRequest, pb.WaitTasksResponse)

_UNSHARED: Final = 8  # concurrent waits, before further ones share their polls
_UNSHARED_IF_REFUSED: Final = 4_096  # the same, once a node has declined to share a wait
_GROUP_SIZE: Final = 32  # the node examines the whole group whenever one of its tasks finishes
_MANY_POLLS: Final = 2_048  # from here on, new waits are collected for `_COLLECT_S`
_COLLECT_S: Final = 0.05
_SHORTEST_S: Final = 1.0
_FINISHED: Final = (pb.TASK_STATE_COMPLETED, pb.TASK_STATE_DEAD, pb.TASK_STATE_CANCELLED)


class _Options(NamedTuple):
    """What the waits of a group have in common."""

    omit_payload: bool
    timeout_ms: int


class _Wait:
    __slots__ = ("group", "outcome", "task_id")

    def __init__(self, task_id: str, outcome: asyncio.Future[pb.TaskInfo | CoordError | None]):
        self.task_id = task_id
        self.outcome = outcome
        self.group: asyncio.Task[None] | None = None

    def end(self, outcome: pb.TaskInfo | CoordError | None = None) -> None:
        if not self.outcome.done():
            self.outcome.set_result(outcome)


class SharedWaits:
    """The waits of one client. Enter this context for the duration of each, shared or not."""

    def __init__(self, polls: LongPolls) -> None:
        self._polls = polls
        self._open = 0
        self._unshared = _UNSHARED
        self._unsent: dict[_Options, list[_Wait]] = {}
        self._groups: dict[asyncio.Task[None], set[_Wait]] = {}

    def __enter__(self) -> None:
        self._open += 1

    def __exit__(self, *_: object) -> None:
        self._open -= 1

    async def finished(
        self, task_id: str, omit_payload: bool, wait_s: float | None, timeout_ms: int
    ) -> pb.TaskInfo | None:
        """Return the task when it has finished, or None after `wait_s` at the latest. Raises
        CoordError if no node responds within `timeout_ms`."""
        is_short = wait_s is not None and wait_s < _SHORTEST_S
        if self._open <= self._unshared or is_short:
            return None
        loop = asyncio.get_running_loop()
        wait = _Wait(task_id, loop.create_future())
        timer = None if wait_s is None else loop.call_later(wait_s, wait.end)
        self._add([wait], _Options(omit_payload, timeout_ms))
        try:
            outcome = await wait.outcome
        finally:
            if timer is not None:
                timer.cancel()
            self._leave(wait)
        if isinstance(outcome, CoordError):
            raise outcome.copy()
        return outcome

    def _leave(self, wait: _Wait) -> None:
        if wait.group is not None and (members := self._groups.get(wait.group)):
            members.remove(wait)
            if not members:
                wait.group.cancel()

    def _add(self, waits: Sequence[_Wait], options: _Options) -> None:
        if not self._unsent:
            loop = asyncio.get_running_loop()
            if len(self._groups) < _MANY_POLLS:
                loop.call_soon(self._send)
            else:
                loop.call_later(_COLLECT_S, self._send)
        self._unsent.setdefault(options, []).extend(waits)

    def _send(self) -> None:
        unsent, self._unsent = self._unsent, {}
        for options, added in unsent.items():
            waits = [one for one in added if not one.outcome.done()]
            for at in range(0, len(waits), _GROUP_SIZE):
                members = waits[at : at + _GROUP_SIZE]
                group = asyncio.create_task(self._poll(members, options))
                group.add_done_callback(self._dissolve)
                self._groups[group] = set(members)
                for one in members:
                    one.group = group

    def _dissolve(self, group: asyncio.Task[None]) -> None:
        for one in self._groups.pop(group):
            if one.group is group:
                one.end()

    async def _poll(self, waits: Sequence[_Wait], options: _Options) -> None:
        """Poll once, and regroup the waits that continue. `_dissolve` ends any others."""
        try:
            request = pb.WaitTasksRequest(
                task_ids=[one.task_id for one in waits],
                omit_payload=options.omit_payload,
                until_any=True,
                shared=True,
                accept_pointers=True,
            )
            reply = await self._polls.poll(WAIT_TASK, request, None, options.timeout_ms)
        except TypeError, ValueError:
            return  # an ID is not valid text
        except CoordError as error:
            for one in waits:
                one.end(error if error.retryable else None)
            return
        refused = reply.unshared_task_ids
        if refused:
            self._unshared = _UNSHARED_IF_REFUSED
        ended: dict[str, pb.TaskInfo | None] = dict.fromkeys([*reply.unknown_task_ids, *refused])
        ended.update({task.task_id: task for task in reply.tasks if task.state in _FINISHED})
        for one in waits:
            if one.task_id in ended:
                one.end(ended[one.task_id])
        if left := [one for one in waits if not one.outcome.done()]:
            for one in left:
                one.group = None
            self._add(left, options)
