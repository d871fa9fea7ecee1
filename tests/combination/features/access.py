"""Access control. Workers have built-in roles, and a user of another queue tries to read tasks."""

from coord.client import Client, NotFoundError, PermissionDeniedError
from tests.combination.parts import Feature


class Access(Feature):
    name = "access"

    async def prepare(self):
        await self.client.auth.put_role("neighbor", ["read queue:other", "submit queue:other"])
        await self.client.auth.put_user("eve", ["neighbor"])
        self.token = (await self.client.auth.create_token("eve")).text
        self.allowed, self.refused = [], 0

    async def inspect(self, task):
        async with Client(token=self.token) as eve:
            for read in eve.tasks.get, eve.journal.read:
                try:
                    await read(task.task_id)
                    self.allowed.append(f"{read.__qualname__}({task.task_id})")
                except PermissionDeniedError, NotFoundError:
                    self.refused += 1

    async def took_effect(self):
        return self.refused > 0
