"""Messages that the handler sends."""

from agentnode import Context, days
from coord.client import NewMessage
from tests.combination.parts import Feature


class Send(Feature):
    """Sends the first draft to an agent, which keeps what it has received in its state."""

    name = "send"

    async def prepare(self):
        self.received = {}

    def declare(self, program):
        @program.agent.mailbox("archive")
        async def archive(ctx: Context, drafts: tuple[str, ...] = ()) -> None:
            drafts = self.received[ctx.mailbox] = (*drafts, await ctx.receive(returns=str))
            ctx.restart(drafts)

    async def between_calls(self, ctx, program, answer):
        (draft,) = answer.drafts
        message_id = draft if self.trial.has("hedge") else ""  # a hedged task must have one
        await ctx.send(f"archive/{answer.order.tenant}", draft, message_id=message_id)

    async def took_effect(self):
        return bool(self.received)


class Request(Feature):
    name = "request"

    def declare(self, program):
        @program.agent.mailbox("echo")
        async def echo(ctx: Context) -> None:
            message = await ctx.receive_message(returns=str)
            await ctx.reply(message, message.value)
            ctx.restart()

    async def between_calls(self, ctx, program, answer):
        mailbox = f"echo/{answer.order.tenant}"
        answer.notes["echo"] = await ctx.request(mailbox, answer.drafts[0], timeout_ms=days(1))

    async def took_effect(self):
        return any(run.answer and run.answer.notes["echo"] for run in self.trial.runs)


class Batch(Feature):
    """An agent joins the two halves of the first draft."""

    name = "batch"
    impossible = {"hedge": "a hedged task may not receive"}

    def declare(self, program):
        @program.agent.mailbox("join")
        async def join(ctx: Context, start: str = "") -> None:
            for message in await ctx.receive_batch(quiet_ms=2_000, returns=str):
                if message.request_id:
                    await ctx.reply(message, start + message.value)
                else:
                    start = message.value
            ctx.restart(start)

    async def between_calls(self, ctx, program, answer):
        (draft,) = answer.drafts
        mailbox = f"join/{draft}"
        await ctx.send(mailbox, draft[:2])
        answer.notes["batch"] = await ctx.request(mailbox, draft[2:], timeout_ms=days(1))

    async def took_effect(self):
        return any(run.answer and run.answer.notes["batch"] for run in self.trial.runs)


class Commit(Feature):
    """Publishes a receipt together with the result."""

    name = "commit"

    async def prepare(self):
        await self.client.topics.create("receipts")

    def commit(self, ctx):
        return {"publishes": [NewMessage("receipts", ctx.task_id)]}

    async def receipts(self) -> list[str]:
        found, offset = [], 0
        while messages := (await self.client.topics.read("receipts", offset=offset)).messages:
            found += [message.json() for message in messages]
            offset = messages[-1].offset + 1
        return found

    async def took_effect(self):
        return bool(await self.receipts())
