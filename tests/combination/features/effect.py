"""A side effect that must not be repeated."""

from tests.combination.parts import Feature, left_out


class Effect(Feature):
    name = "effect"
    impossible = dict.fromkeys(("cache", "hit"), "a cache hit would skip the write")

    async def prepare(self):
        self.payments = []

    async def between_calls(self, ctx, program, answer):
        bank = left_out(self)

        async def pay() -> None:
            bank().payments.append(ctx.task_id)

        await ctx.once(pay, key="pay")

    async def took_effect(self):
        return bool(self.payments)
