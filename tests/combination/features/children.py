"""A child that has its parent's limits, and calls the model on the tenant's account."""

from agentnode import Context
from tests.combination.parts import Feature
from tests.combination.world import Order


class Children(Feature):
    name = "children"

    def declare(self, program):
        @program.agent.task(limits=program.options["limits"], **program.basics)
        async def assist(ctx: Context, order: Order, workflow_id: str) -> dict[str, str]:
            notes = {"advice": await program.ask(ctx, order, "child", minutes=0)}
            if workflow_id:
                notes["ticket"] = await ctx.board.of_workflow(workflow_id).get("ticket")
            return notes

        program.assist = assist

    async def between_calls(self, ctx, program, answer):
        workflow_id = ctx.workflow_id if self.trial.has("node") else ""
        answer.notes |= await ctx.call(program.assist, answer.order, workflow_id)

    async def took_effect(self):
        return any(run.answer and run.answer.notes["advice"] for run in self.trial.runs)
