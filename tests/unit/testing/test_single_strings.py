"""A string in place of a list of names is never split into characters."""

import pytest

from agentnode import Agent
from agentnode.config import WorkerConfig
from coord.client import Client, TaskHandle
from coord.testing import LocalCluster


async def test_a_single_string_is_refused_with_the_remedy():
    async with LocalCluster(roles=["worker"]) as cluster:
        client, task = cluster.client, TaskHandle("t1", 1)
        for name, call in [
            ("task_ids", client.tasks.wait),
            ("task_ids", lambda text: anext(client.tasks.as_completed(text))),
            ("task_ids", client.report_stuck),
            ("signals", lambda text: client.tasks.suspend(task, "key", text)),
            ("types", lambda text: client.workers.offer(types=text)),
            ("roles", lambda text: client.auth.put_user("ada", text)),
            ("roles", lambda text: client.auth.create_token(roles=text)),
            ("roles", lambda text: client.auth.create_task_token(task, roles=text)),
            ("rules", lambda text: client.auth.put_role("mail", text)),
            ("roles", lambda text: LocalCluster(roles=text)),
            ("queues", lambda text: Client(client.endpoints, queues=text)),
            ("queues", lambda text: cluster.work(Agent(), queues=text)),
        ]:
            with pytest.raises(TypeError, match=rf"{name} must be a list.*\['t5'\]"):
                await call("t5")


def test_a_worker_accepts_only_a_string_that_is_not_split():
    assert WorkerConfig("q").queues[0] == "q"
    with pytest.raises(ValueError, match="must be a list"):
        WorkerConfig("mail")
