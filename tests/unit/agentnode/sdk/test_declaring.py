"""The schemas that a worker declares for its handlers."""

import pydantic

from agentnode import Agent, Context


async def declared(cluster, annotation, queue):
    agent = Agent(queue=queue)

    @agent.task()
    async def echo(ctx: Context, value: annotation) -> None:
        pass

    cluster.work(agent)
    await cluster.advance(1)
    (found,) = await cluster.client.queues.task_types(queue)
    return found.payload_schema


async def test_the_schema_of_a_builtin_type_is_built_once(cluster, monkeypatch):
    first = await declared(cluster, dict[str, list[int]], "a")
    monkeypatch.delattr(pydantic.TypeAdapter, "json_schema")
    assert await declared(cluster, dict[str, list[int]], "b") == first
    assert first["additionalProperties"]["items"] == {"type": "integer"}


async def test_equal_unions_keep_their_own_order(cluster):
    for queue, union, first in ("a", int | str, "integer"), ("b", str | int, "string"):
        schema = await declared(cluster, list[union], queue)
        assert schema["items"]["anyOf"][0] == {"type": first}
