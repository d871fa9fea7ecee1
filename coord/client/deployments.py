"""Application versions and the routing of new runs to them."""

from __future__ import annotations

import asyncio
import builtins
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import asdict
from typing import Any, Final

from coord.client.context import ClientContext
from coord.client.deployment_types import AppVersion, Deployment, KeptRelease
from coord.client.durations import Duration
from coord.client.transport.channel import ClientMethod
from coord.client.transport.stale import Stale
from coord.pb import common_pb2
from coord.pb import deployment_pb2 as pb

_SERVICE = "/coord.v1.Deployments/"
LIST_DEPLOYMENTS = ClientMethod(
    _SERVICE + "List", pb.ListDeploymentsRequest, pb.ListDeploymentsResponse, bulky=True
)
SET_DEPLOYMENT = ClientMethod(_SERVICE + "Set", pb.SetDeploymentRequest, pb.SetDeploymentResponse)
MOVE_RUNS = ClientMethod(_SERVICE + "Move", pb.MoveRunsRequest, pb.MoveRunsResponse)
RETIRE_RELEASE = ClientMethod(
    _SERVICE + "Retire", pb.RetireReleaseRequest, pb.RetireReleaseResponse
)

_MOVE_POLL_S: Final = 0.1


_declarer: ContextVar[pb.AppVersion | None] = ContextVar("declarer", default=None)


@contextmanager
def declaring(version: AppVersion | None) -> Iterator[None]:
    """For the SDK: the schedules, agents and rates that the block stores belong to a version."""
    token = _declarer.set(None if version is None else pb.AppVersion(**asdict(version)))
    try:
        yield
    finally:
        _declarer.reset(token)


def declarer() -> pb.AppVersion | None:
    """Return the version of the enclosing `declaring` block."""
    return _declarer.get()


class Deployments:
    """Manage the versions that workers and submitters declare with `Agent(version=...)`, and
    the releases that workers keep."""

    def __init__(self, core: ClientContext) -> None:
        self._core = core

    async def list(
        self, *, stale: Stale | None = None, timeout_ms: Duration | None = None
    ) -> builtins.list[Deployment]:
        """Return all versions, oldest first, with their workers and unfinished work."""
        request = pb.ListDeploymentsRequest()
        reply = await self._core.read(LIST_DEPLOYMENTS, request, timeout_ms, stale=stale)
        return [
            Deployment(
                one.version,
                tuple(one.queues),
                one.share,
                one.workers,
                one.tasks,
                one.workflows,
                one.standby,
            )
            for one in reply.deployments
        ]

    async def set(
        self, version: str, share: int = 100, *, timeout_ms: Duration | None = None
    ) -> None:
        """Route `share` percent of an application's new runs to `version`, regardless of the
        submitter. The rest go to the version that received them before. Existing runs keep their
        version. Raises NotFoundError (VERSION_NOT_FOUND) if no worker or submitter has declared the
        version."""

        def build(header: common_pb2.RequestHeader) -> pb.SetDeploymentRequest:
            return pb.SetDeploymentRequest(header=header, version=version, share=share)

        await self._core.write(SET_DEPLOYMENT, build, timeout_ms)

    async def unset(self, version: str, *, timeout_ms: Duration | None = None) -> None:
        """Remove all shares of the application that `version` belongs to, so that new runs use
        their submitter's version again."""

        def build(header: common_pb2.RequestHeader) -> pb.SetDeploymentRequest:
            return pb.SetDeploymentRequest(header=header, version=version, unset=True)

        await self._core.write(SET_DEPLOYMENT, build, timeout_ms)

    async def move(
        self,
        source: str,
        target: str,
        *,
        workflow_id: str = "",
        task_id: str = "",
        timeout_ms: Duration | None = None,
    ) -> None:
        """Move the runs pinned to version `source` to `target`, or unpin them if `target` is empty.
        With `workflow_id` or `task_id`, move only that run and its descendants. Running attempts
        finish on their current worker, and tasks that the target does not handle are not moved.
        Both can also be releases. A run that does not fit the target release stays where it was.

        Returns when the move is complete. `timeout_ms` applies to each underlying request.
        """
        await self._move(
            timeout_ms, source=source, target=target, workflow_id=workflow_id, task_id=task_id
        )

    async def _move(self, timeout_ms: Duration | None, **fields: Any) -> None:
        def build(header: common_pb2.RequestHeader) -> pb.MoveRunsRequest:
            return pb.MoveRunsRequest(header=header, **fields)

        move_id = (await self._core.write(MOVE_RUNS, build, timeout_ms)).move_id
        request = pb.ListDeploymentsRequest()
        while True:
            if move_id not in (await self._core.read(LIST_DEPLOYMENTS, request, timeout_ms)).moves:
                return
            await asyncio.sleep(_MOVE_POLL_S)

    async def releases(
        self, *, stale: Stale | None = None, timeout_ms: Duration | None = None
    ) -> builtins.list[KeptRelease]:
        """Return the releases that have workers or runs, sorted by name."""
        request = pb.ListDeploymentsRequest()
        reply = await self._core.read(LIST_DEPLOYMENTS, request, timeout_ms, stale=stale)
        return [KeptRelease(one.name, one.workers, one.runs, one.retired) for one in reply.releases]

    async def retire(
        self, release: str, *, undo: bool = False, timeout_ms: Duration | None = None
    ) -> None:
        """Keep workers from running tasks with an earlier release. Its runs are then parked, unless
        newer code fits them. Running attempts finish. With `undo`, allow the release again."""

        def build(header: common_pb2.RequestHeader) -> pb.RetireReleaseRequest:
            return pb.RetireReleaseRequest(header=header, release=release, undo=undo)

        await self._core.write(RETIRE_RELEASE, build, timeout_ms)
