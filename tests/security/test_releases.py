"""Workers whose role is limited to one namespace keep their releases there."""

import pytest

from agentnode import Agent
from agentnode.releases.archive import UnusableError
from agentnode.releases.store import Store
from coord.client import Client
from tests.support.releases import release_of
from tests.support.secured import secured_node
from tests.support.virtual_time import on_virtual_time


@on_virtual_time
async def test_a_worker_sees_only_the_releases_of_its_namespace():
    own = release_of(Agent(), "red")
    name = own.archive.manifest.name
    async with secured_node() as node:
        tokens = {}
        for user in "red", "blue":
            await node.put_user(user, [("worker", user)])
            tokens[user] = (await node.admin.create_token(user=user))[0].text
        async with Client(node.node.address, token=tokens["red"], namespace="red") as client:
            await Store(client, own).save()
            assert await Store(client, own).load(name) == own.archive
        for namespace, refusal in ("blue", "was deleted"), ("red", "may not read"):
            async with Client(
                node.node.address, token=tokens["blue"], namespace=namespace
            ) as client:
                with pytest.raises(UnusableError, match=refusal):
                    await Store(client, own).load(name)
