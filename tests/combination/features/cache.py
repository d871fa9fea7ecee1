"""Cached results."""

from agentnode import days
from tests.combination.parts import Feature


class Cache(Feature):
    name = "cache"
    options = {"cache_ms": days(1)}
    orders = ((45, "bob", "tea"), (58, "bob", "tea"))  # a hit, whatever the event has done
    disabled_by = {
        **dict.fromkeys(("approval", "events"), "each run needs its own decision"),
        **dict.fromkeys(
            ("batch", "board", "commit", "lock", "request", "send"), "a hit would omit the write"
        ),
        "workspace": "a named workspace takes a lock, and a snapshot has its task's ID",
        "cleanup": "a result may refer to what the cleanup releases",
        "debounce": "a delayed task always runs",
        "restarted": "the result belongs to other arguments",
        "forked": "a fork always runs",
        "retried": "a retried task always runs",
        "schedule": "each due time has its own results",
    }

    async def took_effect(self):
        if self.trial.has("node") and self.trial.has("children"):  # depends on its run
            return all(task.spec.cache_ms for task in self.trial.work)
        return any(task.cached_from for task in self.trial.work)
