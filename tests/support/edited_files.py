"""An application in a real file, which a test edits and deploys as a user would."""

import itertools
import runpy
import textwrap

from agentnode import current_context, service

PRELUDE = """
import asyncio, functools, time, uuid
from agentnode import *
from pydantic import BaseModel, Field
agent = Agent()
task = agent.task(retry=Retry(2, backoff_initial_ms=100), retention_ms=days(1))

async def ask(prompt: str) -> str:
    return model(prompt)

async def pay(order: str) -> str:
    return act(f"pay {order}")
"""


@service
class EditedApp:
    """The file's task is `work`. It reaches the outside world through `model`, `act` and `outside`,
    and `ledger` lists what that world has seen."""

    def __init__(self, cluster, folder):
        self.cluster, self.tasks = cluster, cluster.client.tasks
        self.ledger, self.outside = [], {}
        self.task = self.agent = self.workers = None
        self._file, self._text = folder / "app.py", ""
        self._numbers = itertools.count(1)

    def _model(self, prompt):
        current_context().charge("tokens", 1)
        self.ledger.append(f"ask {prompt}")
        return f"{prompt} {next(self._numbers)}"

    def _act(self, what):
        self.ledger.append(what)
        return f"did {what}"

    async def start(self, text):
        self._text = PRELUDE + textwrap.dedent(text)
        await self.deploy()

    async def deploy(self, *edits):
        """Deploy the first text with these replacements, given as old, new, old, new."""
        text = self._text
        for old, new in zip(edits[::2], edits[1::2], strict=True):
            assert old in text
            text = text.replace(old, new)
        self._file.write_text(text)
        world = {"model": self._model, "act": self._act, "outside": self.outside.get}
        module = runpy.run_path(str(self._file), world)
        if self.workers is not None:
            await self.workers.stop()
        self.agent = module["agent"]
        self.workers = self.cluster.work(self.agent)
        self.task = self.task or await module["work"].submit()
        await self.cluster.advance(20)

    async def signal(self, name="go", value=None):
        await self.task.signal(name, value)
        await self.cluster.advance(20)

    async def decide(self, name, *, approve=True):
        await self.task.decide(name, approve=approve)
        await self.cluster.advance(20)

    async def resolve(self, **how):
        await self.tasks.resolve(self.task.task_id, **how)
        await self.cluster.advance(20)

    async def parked(self):
        """Return why the task is parked, or ""."""
        return (await self.tasks.get(self.task.task_id)).parked

    async def result(self):
        assert not await self.parked()
        return await self.task.result(timeout_ms=600_000)
