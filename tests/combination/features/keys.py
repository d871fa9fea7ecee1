"""A concurrency key for each tenant."""

from agentnode import Concurrency, Debounce, key
from tests.combination.parts import Feature


class Key(Feature):
    name = "key"
    strategy = "queue"

    @property
    def options(self):
        tenant, limit = key("order.tenant"), self.trial.origin.holders
        return {"concurrency": Concurrency(tenant, limit=limit, strategy=self.strategy)}

    async def took_effect(self):
        return self.trial.had_contention() and all(t.spec.concurrency_key for t in self.trial.work)


class Ordered(Key):
    name = "ordered"
    strategy = "ordered"
    impossible = {"key": "a task has one strategy"}


class Supersede(Key):
    name = "supersede"
    strategy = "cancel_oldest"
    impossible = dict.fromkeys(("key", "ordered"), "a task has one strategy")


class Debounced(Feature):
    name = "debounce"
    orders = ((1, "ann", "oat"),)
    impossible = dict.fromkeys(
        ("key", "ordered", "supersede", "hedge", "mailbox"), "it is an ordered key"
    )
    disabled_by = dict.fromkeys(
        ("child", "node", "schedule", "forked", "retried"), "only submits form bursts"
    )

    @property
    def options(self):
        return {"debounce": Debounce(key("order.tenant"), quiet_ms=20_000)}

    async def took_effect(self):
        return any("superseded" in task.last_error for task in self.trial.work)
