"""A counter on the workflow's board, or else on a named board."""

from tests.combination.parts import Feature


class Board(Feature):
    name = "board"

    async def between_calls(self, ctx, program, answer):
        if self.trial.has("node"):
            board, name = ctx.board, "count"
            answer.notes["ticket"] = await board.get("ticket")
        else:
            board, name = ctx.board.named("counts"), answer.drafts[0]
        answer.notes["count"] = await board.update(name, lambda count: count + 1, default=0)

    async def took_effect(self):
        return any(run.answer and run.answer.notes["count"] for run in self.trial.runs)
