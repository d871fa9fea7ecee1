"""The last node of a workflow. The run's attributes name the tenant."""

import json

from agentnode import Context, Node
from coord.client import NotFoundError, WorkflowState
from tests.combination.parts import Origin
from tests.combination.world import Answer, Order


class WorkflowNode(Origin):
    name = "node"

    def declare(self, program):
        del program.options["retention_ms"]  # a node is kept as long as its run
        program.work = program.agent.task(**program.options)(program.handler())

        @program.agent.task()
        async def sign_in(ctx: Context, ticket: str) -> None:
            await ctx.board.set("ticket", ticket)

        @program.agent.workflow()
        def flow(order: Order, ticket: str) -> Node[Answer]:
            return program.work.node(order).named("work").after(sign_in.node(ticket))

        program.flow = flow

    async def start(self, run):
        run.root, attributes = run.ticket, {"tenant": run.order.tenant}
        await self.trial.program.flow.start(
            run.order, run.ticket, id=run.root, attributes=attributes
        )

    async def result(self, run):
        if not run.root:
            return None
        try:
            flow = await self.client.workflows.get(run.root)
        except NotFoundError:
            return None
        return json.loads(flow.result) if flow.state is WorkflowState.COMPLETED else None

    async def wait(self, run):
        await self.client.workflows.wait(run.root)

    async def cancel(self, run, reason):
        await self.client.workflows.cancel(run.root, reason, grace_ms=1)

    async def retry(self, run):
        await self.client.workflows.retry(run.root, "work")

    async def redrive(self, run):
        await self.client.workflows.redrive(run.root)

    async def fork_points(self, run):
        return ["sign_in", "work"]

    async def fork(self, run, point, order):
        changes = {} if order == run.order else {"input": order}
        return (await self.trial.program.flow.handle(run.root).fork(point, **changes)).workflow_id

    async def took_effect(self):
        return all(task.node == "work" for task in self.trial.work)
