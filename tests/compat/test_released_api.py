"""Programs written for the last release keep working: this build offers all that it offered.

The files in api/ say what that was; see `api_tool.py`."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

import coord.client
from agentnode import AsyncTaskContext, Registry, TaskContext
from agentnode.replay.journal.call import effect_of
from coord.client.transport.endpoints import DEFAULT_ENDPOINTS
from coord.localcluster.cluster import DEFAULT_BASE_PORT
from coord.localcluster.dev import DEFAULT_NODES
from coord.testing import LocalCluster
from tests.compat import api_tool
from tests.compat.api_tool import Record
from tests.support.old_build import LAST_RELEASE

# Every run is strict, and `serve` parks edited runs. A budget is checked unless it is made soft.
# `explore` tries every single fault. The manual has never shown a `Handler`'s attributes.
INTENDED = [
    "agentnode.handler.registry:Handler: attributes lack strict",
    "agentnode.hosting.agent:Agent: the default of strict was False, is True",
    "agentnode.hosting.agent:Agent.serve: the default of pin_releases was False, is None",
    "agentnode.sdk.budgets:WorkflowBudget: the default of hard was False, is None",
    "agentnode.sdk.options:Concurrency: the default of strategy was 0, is None",
    "coord.client.scheduling_types:LimitBudget: the default of hard was False, is None",
    "coord.testing.exploring.search:explore: the default of seconds was 30, is None",
]


def released(suffix: str = "") -> Record:
    file = Path(__file__).with_name("api") / f"{LAST_RELEASE}{suffix}.json"
    return json.loads(file.read_bytes())


@pytest.fixture(scope="module")
def offered() -> Record:
    return api_tool.commands() | api_tool.protocol()


@pytest.mark.slow
def test_everything_released_is_still_offered(offered: Record) -> None:
    assert list(api_tool.breaks(released(), offered)) == INTENDED


def breaks_of(name: str, offered: Record) -> list[str]:
    return list(api_tool.breaks({name: released()[name]}, offered))


@pytest.mark.parametrize(
    ("planted", "problem"),
    [
        (lambda self, key, *, timeout_ms=None: 0, "takes no stale="),
        (lambda self, name, *, stale=None, timeout_ms=None: 0, "key is not argument 1"),
        (lambda self, at, key, *, stale=None, timeout_ms=None: 0, "key is not argument 1"),
        (lambda self, key, /, *, stale=None, timeout_ms=None: 0, "key is not argument 1"),
        (lambda self, key, *, timeout_ms=5: 0, "the default of timeout_ms was None, is 5"),
        (lambda self, key, *, timeout_ms: 0, "the default of timeout_ms was None, is gone"),
        (lambda self, key, *, more: 0, "requires more"),
        (lambda self, key, **options: 0, "awaited was True, is None"),
    ],
)
def test_a_changed_signature_is_caught(
    monkeypatch: pytest.MonkeyPatch, planted: Any, problem: str
) -> None:
    name = "coord.client.kv:Kv.get"
    assert breaks_of(name, {}) == []
    monkeypatch.setattr("coord.client.kv.Kv.get", planted)
    assert f"{name}: {problem}" in breaks_of(name, {})


def test_a_removed_name_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(coord.client, "Stale")
    assert breaks_of("coord.client:Stale", {}) == ["coord.client:Stale: is missing"]


@pytest.mark.parametrize(
    ("name", "planted", "problem"),
    [
        ("coord task submit --priority", None, "is missing"),
        ("coord task submit --wait", {}, "needs a value"),
        ("coord status", {"required": ["--node"]}, "requires --node"),
        ("/coord.v1.Tasks/Claim", None, "is missing"),
        ("/coord.v1.Tasks/Claim", {"route": "stream A -> B"}, "route was"),
        ("coord.v1.ClaimRequest", {"fields": []}, "fields lack"),
    ],
)
def test_a_changed_command_or_message_is_caught(
    offered: Record, name: str, planted: Any, problem: str
) -> None:
    assert breaks_of(name, offered) == []
    changed = {} if planted is None else {name: planted}
    assert breaks_of(name, changed)[0].startswith(f"{name}: {problem}")


def test_defaults_that_the_record_lacks_are_unchanged() -> None:
    assert (DEFAULT_ENDPOINTS, DEFAULT_NODES, DEFAULT_BASE_PORT) == ("127.0.0.1:7400", 3, 7400)


ran: list[str] = []


def one() -> int:
    ran.append("a")
    return 1


async def test_once_takes_name_and_act_as_keywords() -> None:
    registry = Registry()
    ran.clear()

    async def three() -> int:
        return 3

    @registry.task()
    def blocking(payload: None, ctx: TaskContext) -> list[object]:
        return [
            ctx.once(name="a", act=one),
            ctx.once("b", act=lambda: 2, repeatable=True),
            ctx.once("a", one),
            ctx.once(lambda name, act: name + act, name="x", act="y", key="c"),
        ]

    @registry.task()
    async def awaiting(payload: None, ctx: AsyncTaskContext) -> int:
        return await ctx.once(name="a", act=three)

    async with LocalCluster() as cluster:
        cluster.work(registry)
        for kind, result in (("blocking", [1, 2, 1, "xy"]), ("awaiting", 3)):
            submitted = await cluster.client.tasks.submit("default", type=kind)
            (task,) = await cluster.client.tasks.wait([submitted.task_id])
            assert json.loads(task.result or "null") == result, task.parked or task.last_error
    assert ran == ["a"]


@pytest.mark.parametrize(
    ("first", "args", "kwargs"),
    [(None, (), {"act": int}), (None, (), {"name": "a"}), ("a", (int,), {"act": int})],
)
def test_once_rejects_incomplete_or_repeated_arguments(first: Any, args: Any, kwargs: Any) -> None:
    with pytest.raises(TypeError, match="once takes"):
        effect_of(first, args, kwargs, None)
