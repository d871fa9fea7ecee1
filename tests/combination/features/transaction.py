"""A write to a SQL database that must commit once."""

import tempfile
from contextlib import nullcontext

from agentnode import Retry
from tests.combination.features.effect import Effect
from tests.combination.parts import Feature, left_out
from tests.support.databases import sqlite


class Transaction(Feature):
    """With `retrying`, the first try of each task fails after it has written its row."""

    name = "transaction"
    impossible = Effect.impossible

    async def prepare(self):
        folder = self.trial.cleanup.enter_context(tempfile.TemporaryDirectory())
        self.database = self.trial.cleanup.enter_context(sqlite(folder))
        self.tried = set()  # task IDs

    async def between_calls(self, ctx, program, answer):
        from coord.integrations.sql import transaction
        from tests.support.databases import book

        feature, is_flaky = left_out(self), self.trial.has("retrying")

        def book_draft(session, draft: str) -> int:
            row = book(session, f"{ctx.task_id} {draft}")
            if is_flaky and ctx.task_id not in feature().tried:
                feature().tried.add(ctx.task_id)
                raise ConnectionError("the price list is unreachable")
            return row

        engine = self.database.engine
        with ctx.retrying(Retry(2)) if is_flaky else nullcontext():
            answer.notes["row"] = await transaction(ctx, engine, book_draft, answer.drafts[0])

    async def took_effect(self):
        return bool(self.database.rows())
