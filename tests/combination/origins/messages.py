"""Tasks that a message starts."""

from agentnode import Context, Result, key
from tests.combination.parts import Origin
from tests.combination.world import Answer, Order


class Mailbox(Origin):
    """Each run is a conversation, whose first message names the tenant."""

    name = "mailbox"
    impossible = {
        "cache": "@agent.mailbox refuses cache_ms",
        **dict.fromkeys(("key", "ordered", "supersede"), "@agent.mailbox refuses concurrency keys"),
    }

    def declare(self, program):
        @program.agent.mailbox("desk", labels={"tenant": key("tenant")}, **program.options)
        async def work(ctx: Context, tenant: str = "") -> Result[Answer]:
            if not tenant:
                ctx.restart(await ctx.receive(returns=str))
            return await program.serve(ctx, await ctx.receive(returns=Order))

        program.work = work

    async def start(self, run):
        for message in run.order.tenant, run.order:
            await self.client.mailboxes.send(f"desk/{run.ticket}", message)

    def starts(self, run, task):
        return task.spec.labels.get("mailbox") == f"desk/{run.ticket}"

    async def inspect(self, task):
        """After a rename, a successor takes the place of an instance that has not begun."""
        run = self.trial.run_of.get(task.task_id)
        if run and run.root == task.task_id and "its agent has moved" in task.last_error:
            run.root = ""

    async def fork_points(self, run):
        """A fork from before the order was received would wait for a new one."""
        entries = await self.client.journal.read(run.root)
        received = next(one for one in entries if run.order.item.encode() in one.outcome)
        return list(range(received.number, len(entries) + 1))

    def payload(self, order):
        return None

    async def took_effect(self):
        return all(run.root for run in self.trial.timetable)


class Subscriber(Origin):
    name = "subscriber"
    impossible = {"cache": "@agent.subscribe refuses cache_ms"}

    async def prepare(self):
        self.offsets = {}

    def declare(self, program):
        options = {**program.options, "labels": self.labels, "ordered": self.trial.has("ordered")}
        if options["ordered"]:  # by the key of the message
            del options["concurrency"]
        options["subscription"] = "orders"
        program.work = program.agent.subscribe("orders", **options)(program.handler())

    async def start(self, run):
        sent = await self.client.topics.publish("orders", run.order, key=run.order.tenant)
        self.offsets[run] = str(sent.offset)

    def starts(self, run, task):
        return task.spec.labels.get("offset", "") == self.offsets.get(run)

    async def took_effect(self):
        return all(run.root for run in self.trial.timetable)
