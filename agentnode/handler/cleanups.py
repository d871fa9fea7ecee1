"""`ctx.on_exit`: a child that the cluster starts when its parent has ended."""

from __future__ import annotations

from typing import Any

from agentnode.errors import InsideStepError, NotConnectedError, PermanentError
from agentnode.handler.child_calls import ChildCall
from agentnode.handler.child_kinds import ChildTask
from agentnode.replay.execution.branches import Origin
from coord.client import Parent


class Cleanup(ChildCall[Any]):
    """The registration of one cleanup."""

    _prefix = "$cleanup."  # `coord.core.base.journal_blocks` looks for this

    async def start(self, origin: Origin) -> None:
        """Register the cleanup, unless an earlier attempt has done so."""
        held, kind = self._run.held, self.kind
        if not isinstance(kind, ChildTask) or kind.spec.concurrency_key:
            raise PermanentError(
                f"{kind.name} cannot be a cleanup: ctx.on_exit takes a task without a concurrency"
                f" key. Register such a task, and let it run {kind.name} with ctx.call"
            )
        if origin.scope is not None and origin.scope.running:
            raise InsideStepError(
                f"ctx.on_exit is inside {origin.scope.call}: call it in the handler instead"
            )
        if held.claim.task_id == "local":
            raise NotConnectedError(
                "ctx.on_exit needs a cluster, but this function was called directly: submit it as a"
                " task (coord.testing.LocalCluster runs tasks in tests)"
            )
        await self._create(origin)

    async def _start(self) -> str:
        self._run.held.activity.guard_attempt()  # later attempts learn of it from their claims
        self._run.services.leases.reported(self._run.held)
        return await self._submit()

    def _parent(self) -> Parent:
        return Parent(*self._run.held.key, cleanup=True, token_step=self._token_step)
