"""Users with narrow rights in a secured `LocalCluster`."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager

from coord.client import Client, Rule
from coord.security.credentials import Credentials
from coord.testing import LocalCluster


class Neighbors:
    """Each user has one role, with the user's name."""

    def __init__(self, cluster: LocalCluster, stack: AsyncExitStack) -> None:
        self.cluster = cluster
        self.admin = cluster.client
        self._stack = stack

    async def allow(self, name: str, *rules: str) -> None:
        """Create a user, or replace its rights."""
        await self.admin.auth.put_role(name, [one for text in rules for one in Rule.parse(text)])
        await self.admin.auth.put_user(name, [name])

    async def token(self, name: str) -> str:
        return (await self.admin.auth.create_token(name)).text

    async def connect(self, token: str, namespace: str = "") -> Client:
        client = Client(self.admin.endpoints, credentials=Credentials(token), namespace=namespace)
        return await self._stack.enter_async_context(client)

    async def user(self, name: str, *rules: str, namespace: str = "") -> Client:
        await self.allow(name, *rules)
        return await self.connect(await self.token(name), namespace)


@asynccontextmanager
async def neighbors() -> AsyncIterator[Neighbors]:
    async with LocalCluster(roles=["worker", "submitter"]) as cluster, AsyncExitStack() as stack:
        yield Neighbors(cluster, stack)
