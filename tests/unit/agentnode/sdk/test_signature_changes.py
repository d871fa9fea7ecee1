"""Work that is in flight when a task function gains an optional parameter."""

from __future__ import annotations

from dataclasses import dataclass

import pytest

from agentnode import Agent, Context, PermanentError, Result, wait_for
from agentnode.handler.workflow_input import Payload
from coord.client import PayloadForm
from coord.pb import workflow_pb2 as pb
from coord.testing import LocalCluster
from coord.workflow.digest import digest_of

# Each of these could also be read as the arguments of the new signature.
VALUES = ["red", ["red", "blue"], [], {"words": "red", "separator": "-"}, {}, None]


@dataclass
class Query:
    query: str = ""


def deployment(*, new):
    agent = Agent()
    if new:
        tag = agent.task(name="tag")(lambda words, separator=" ": [words, separator])
        ping = agent.task(name="ping")(lambda loud=False: loud)
    else:
        tag = agent.task(name="tag")(lambda words: [words, " "])
        ping = agent.task(name="ping")(lambda: False)

    @agent.task()
    def echo(value):
        return Result(value, items=[value])

    @agent.task()
    async def spawning(ctx: Context, value):
        ctx.spawn(lambda: tag.node(value).after(wait_for("go")))

    return agent, tag, ping, echo, spawning


@pytest.mark.slow
@pytest.mark.parametrize("value", VALUES)
async def test_queued_tasks_and_running_workflows_keep_their_arguments(value):
    old, tag, ping, echo, spawning = deployment(new=False)
    expected = [value, " "]
    flows = {
        "input": (lambda given: tag.node(given).after(wait_for("go")), expected),
        "value": (lambda given: tag.node(value).after(wait_for("go")), expected),
        "result": (lambda given: tag.node(echo.node(given)).after(wait_for("go")), expected),
        "map": (lambda given: tag.map(echo.node(given).after(wait_for("go")).items), [expected]),
        "spawn": (lambda given: spawning.node(value=given), expected),
        "none": (lambda given: ping.node().after(echo.node(given), wait_for("go")), False),
    }
    async with LocalCluster() as cluster, old.connect(cluster.client):
        async with cluster.work(old):
            started = {
                name: await old.workflow(name=name)(function).start(value)
                for name, (function, _) in flows.items()
            }
            await cluster.advance(1)
        tagged, pinged = await tag.submit(value), await ping.submit()
        cluster.work(deployment(new=True)[0])
        assert (await tagged.result(), await pinged.result()) == (expected, False)
        for name, handle in started.items():
            await handle.signal("go")
            result = await handle.result()
            assert (name, [*result] if name == "map" else result) == (name, flows[name][1])


async def test_the_form_is_in_no_digest():
    agent, tag, *_ = deployment(new=False)
    async with LocalCluster() as cluster, agent.connect(cluster.client):
        first = await cluster.client.tasks.submit("default", b"1", type="tag", idempotency_key="k")
        again = await tag.options(idempotency_key="k").submit(1)
        assert (again.task_id, again.existed) == (first.task_id, True)
    bundle = agent.workflow(name="flow")(lambda: tag.node(1)).definition
    released = pb.WorkflowDefinition.FromString(bundle.definition.SerializeToString())
    assert released.nodes[0].task.task.payload_form == PayloadForm.SINGLE
    released.nodes[0].task.task.ClearField("payload_form")
    assert digest_of(released) == bundle.digest


def call(function, given):
    agent = Agent()
    agent.task(name="f")(function)
    (handler,) = agent.registry
    return handler.call(given, None)


def remove(paths: list[str], force: bool = False):
    return paths, force


def search(query: Query, limit: int = 1):
    return query, limit


def store(data: bytes, *, compress: bool = False):
    return data, compress


def untyped(words, separator=" "):
    return words, separator


@pytest.mark.parametrize(
    ("function", "payload", "expected"),
    [
        (remove, b'["a"]', (["a"], False)),
        (remove, b'[["a"], true]', (["a"], True)),
        (search, b'{"query": "a"}', (Query("a"), 1)),
        (search, b'{"query": {"query": "a"}, "limit": 2}', (Query("a"), 2)),
        (store, b"\xff", (b"\xff", False)),
        (untyped, b'"a"', ("a", " ")),
        (untyped, b'{"a": 1}', ({"a": 1}, " ")),
        (untyped, b'["a", "b"]', ("a", "b")),
    ],
)
def test_a_task_without_a_form_is_one_argument_if_nothing_else_matches(function, payload, expected):
    assert call(function, payload) == expected


@pytest.mark.parametrize(
    ("function", "given"),
    [
        (untyped, b'{"words": "a", "seperator": "-"}'),
        (untyped, b""),
        (search, b'{"limit": 2}'),
        (lambda words: words, Payload(b'{"words": "a", "separator": "-"}', PayloadForm.NAMED)),
        (lambda: None, Payload(b"true", PayloadForm.SINGLE)),
    ],
)
def test_arguments_that_the_function_does_not_take_are_not_dropped(function, given):
    with pytest.raises(PermanentError, match="is not valid for"):
        call(function, given)
