"""Two tenants of one cluster, which store the same names with different secrets."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any, NamedTuple
from unittest.mock import patch

from agentnode import Agent
from coord.client import Client, TaskSpec
from coord.security.credentials import Credentials
from coord.testing import LocalCluster
from tests.support import people
from tests.support.deployments import check_state
from tests.support.neighbors import Neighbors, neighbors
from tests.support.pages import Shell
from tests.unit.testing.test_erase import rows_with


@dataclass
class Tenant:
    """`token` is that of an administrator of the namespace, or of all namespaces."""

    name: str
    token: str
    client: Client
    cluster: LocalCluster
    blob: str  # a role in a namespace covers only the names that start with that

    @property
    def secret(self) -> str:
        return f"{self.name}-secret"

    def rows(self) -> list[Any]:
        """Return the rows of the cluster's state that have its namespace or its secret."""
        return rows_with(self.cluster, self.name)

    async def coord(self, arguments: str) -> str:
        """Run a command in the namespace, with rights in all of them."""
        token = self.cluster.client._discovery.access.credentials.token
        with patch.dict(os.environ, COORD_TOKEN=token):
            shell = Shell(self.client.endpoints)
            return await shell.run(f"coord --namespace {self.name} {arguments}")

    def work(self, agent: Agent) -> Any:
        """Start a worker in the namespace."""
        workers = self.cluster.work(agent, name=self.name)
        self.cluster._fleets[-1].credentials = Credentials(self.token, namespace=self.name)
        return workers


@asynccontextmanager
async def tenants(*, has_roles: bool = False) -> AsyncIterator[tuple[Tenant, Tenant]]:
    """With `has_roles`, each has a role in its own namespace only. Otherwise both may do anything,
    as in a cluster without access control."""
    async with neighbors() as users:
        yield await _tenant(users, "acme", has_roles), await _tenant(users, "globex", has_roles)
        check_state(users.cluster)


async def _tenant(users: Neighbors, name: str, has_roles: bool) -> Tenant:
    user = f"admin-{len(name)}"  # users belong to the cluster, so no row of theirs is a tenant's
    await users.admin.auth.put_user(user, [f"admin@{name if has_roles else '*'}"])
    token = await users.token(user)
    return Tenant(
        name,
        token,
        await users.connect(token, name),
        users.cluster,
        f"{name}/b" if has_roles else "b",
    )


class Stored(NamedTuple):
    task_id: str
    lease: int


async def store_everything(tenant: Tenant) -> Stored:
    """Store the tenant's secret under names that every tenant uses."""
    client, secret = tenant.client, tenant.secret.encode()
    labels = {"label": tenant.secret}
    task = await client.tasks.submit("q", secret, idempotency_key="k", labels=labels)
    await client.workflows.start(people.outer, tenant.secret, workflow_id="w")
    await client.schedules.put("s", "@yearly", task=TaskSpec("q", secret))
    for name in "x", tenant.secret:
        await client.limits.set(name, slots=1)
    await client.locks.acquire("l", holder=tenant.secret)
    await client.topics.publish("t", secret)
    await client.mailboxes.send("m", secret)
    await client.boards.named("b").set("k", tenant.secret)
    await client.blobs.put(tenant.blob, secret)
    lease = (await client.leases.grant(3_600_000)).id
    await client.kv.put(f"{tenant.name}/k", secret, lease=lease)
    return Stored(task.task_id, lease)
