"""A finished run, whose children are purged, is forked with another order, and at every point."""

import asyncio
from functools import partial

from coord.client import BulkAction, CoordError, TaskFilter
from tests.combination.parts import Event
from tests.combination.world import QUEUE, Order


class Fork(Event):
    name = "fork"

    async def strike(self):
        trial, origin, source = self.trial, self.trial.origin, self.run
        await origin.wait(source)
        await trial.observe()
        children = TaskFilter(queue=QUEUE, type="assist")
        await self.client.bulk.run(await self.client.bulk.count(BulkAction.DELETE, children))
        points = await origin.fork_points(source)
        forks = [(point, source.order) for point in points]
        if origin.payload(other := Order(source.order.tenant, "pie")):
            forks.insert(0, (points[1], other))
        for point, order in forks:
            try:
                root = await trial.insist(partial(origin.fork, source, point, order))
            except CoordError as error:
                if trial.has("lock", "workspace") and "ctx.lock" in str(error):
                    continue  # the point is inside a block
                raise
            fork = trial.add_run(order, root=root, source=source)
            trial.note(f"{fork} is a fork at {point}")
            if order != source.order and not trial.has("node"):
                await self.rerun_when_parked(root)
            await origin.wait(fork)

    async def rerun_when_parked(self, task_id: str) -> None:
        """A fork does not discard a copied step that its new payload contradicts."""
        while not (task := await self.client.tasks.get(task_id)).finished:
            if task.parked and task.return_cause == "CHANGED_CODE":
                await self.client.tasks.resolve(task_id, rerun=True)
                return
            await asyncio.sleep(10)

    async def took_effect(self):
        return any(run.source and run.answer for run in self.trial.runs)
