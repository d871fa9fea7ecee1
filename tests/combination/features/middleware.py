"""Middleware that carries a request ID, holds a connection and reports errors."""

import asyncio
from contextvars import ContextVar
from itertools import count

from tests.combination.parts import Feature

_connection = ContextVar("connection", default=None)


class Middleware(Feature):
    name = "middleware"

    async def prepare(self):
        self.ids, self.open = count(), []
        self.requests, self.errors, self.uses = [], [], []

    def agent_options(self, program):
        middleware = [self.report, self.carry, self.connect]
        return {"middleware": middleware if program.release == "first" else middleware[::-1]}

    def report(self, op):
        try:
            yield
        except Exception:
            if op.new_error and op.kind != "submit":
                self.errors.append((op.task_id, op.name))

    def carry(self, op):
        if not op.task_id:
            # A cached result serves only requests with equal baggage.
            op.baggage["id"] = "shared" if self.trial.has("cache") else str(next(self.ids))
        else:
            self.requests.append((op.task_id, op.baggage.get("id")))
        yield

    async def connect(self, op):
        if op.kind == "attempt":
            await asyncio.sleep(0)
            self.open.append(op.task_id)
            _connection.set(op.task_id)
            try:
                yield
            finally:
                self.open.remove(op.task_id)

    def in_call(self, ctx, call):
        self.uses.append(_connection.get() == ctx.task_id and ctx.task_id in self.open)

    async def took_effect(self):
        return bool(self.uses and self.requests)
