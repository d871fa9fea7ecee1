"""Tool state that is easy to record wrongly: subtle changes, secrets and changed classes."""

import asyncio
import sys
import threading
import uuid
from dataclasses import dataclass, field, make_dataclass
from datetime import datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from tests.support.extras import needs_extra

needs_extra("pydantic-ai", "openai-agents")

from pydantic import BaseModel, Field, SecretStr, create_model
from pydantic_ai.ui import StateDeps
from structlog.testing import capture_logs

from agentnode import service
from coord.client import TaskFailedError
from tests.support.tool_agents import pydantic, result_of, start

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("small_application")]
ORDERS = {"first": {"state": "open"}}
ROWS = [{"state": "open"}]
MORNING = datetime(2030, 1, 1, 9, tzinfo=ZoneInfo("Europe/Berlin"))


@dataclass
class Box:
    value: object = None


class Booking(BaseModel):
    seat: str | None = None
    client: object = None


def program_of(create, change, read=repr, script="x"):
    async def tool(state, _):
        change(state)

    async def program():
        await pydantic(script, state := create(), tool)
        return read(state)

    return program


CHANGES = {
    "order": (lambda: {"a": 1, "b": 2}, lambda one: one.update(a=one.pop("a"))),
    "type": (lambda: {"a": []}, lambda one: one.update(a=set())),
    "logout": (lambda: Box(SecretStr("x")), lambda one: setattr(one, "value", None)),
    "zone": (list, lambda one: one.append(MORNING), lambda one: str(one[0] + timedelta(180))),
    "global": (list, lambda one: one.append(ORDERS["first"])),
    "wrapper with a client": (
        lambda: StateDeps(Booking(client=threading.Lock())),
        lambda one: setattr(one.state, "seat", "4A"),
        lambda one: one.state.seat,
    ),
}


@pytest.mark.parametrize("name", CHANGES)
async def test_a_replay_has_the_change(cluster, name):
    program = program_of(*CHANGES[name])
    assert await result_of(cluster, program) == repr(await program())


@pytest.mark.parametrize("find", [lambda: ORDERS["first"], lambda: ROWS[0]], ids=["dict", "list"])
async def test_a_change_that_would_miss_a_global_object_is_refused(cluster, find):
    def change(orders):
        orders[0].update(state="cancelled") if orders else orders.append(find())

    with pytest.raises(TaskFailedError, match="outlives the run"):
        await result_of(cluster, program_of(list, change, script="find|cancel"))


async def test_an_event_gets_a_warning(cluster):
    with capture_logs() as logs:
        await result_of(cluster, program_of(asyncio.Event, asyncio.Event.set, bool))
    assert "changed a queue or an event" in str(logs)


async def test_secrets_in_strings_are_not_recorded(cluster, monkeypatch):
    monkeypatch.setenv("SHOP_TOKEN", "hunter-1111")
    program = program_of(
        lambda: [SecretStr("hunter-2222")],
        lambda one: one.append("Bearer hunter-1111:hunter-2222"),
        lambda one: one[1][::-1],
    )
    handle = await start(cluster, program)
    assert await handle.result() == repr(await program())
    stored = b"".join(one.outcome for one in await cluster.client.journal.read(handle.task_id))
    assert (b"Bearer" in stored, b"hunter" in stored) == (True, False)


@pytest.mark.parametrize("is_model", [True, False])
@pytest.mark.parametrize(
    ("names", "parks"), [("seat meal", False), ("seat bags", True), ("place", True)]
)
async def test_a_deploy_changes_a_class(cluster, monkeypatch, is_model, names, parks):
    def deploy(names):
        bags = (Field if is_model else field)(default_factory=list)
        fields = {one: (object, bags if one == "bags" else None) for one in names.split()}
        if is_model:
            kind = create_model("Booking", **fields)
        else:
            kind = make_dataclass("Booking", [(name, *one) for name, one in fields.items()])
        kind.__module__ = __name__
        monkeypatch.setattr(sys.modules[__name__], "Booking", kind)

    deploy("seat")
    seen = []
    program = program_of(list, lambda one: one.append(Booking(seat="4A")), seen.extend)
    handle = await start(cluster, program)
    await cluster.advance(30)
    deploy(names)
    await cluster.advance(60)
    assert ("differs from what its tools left" in (await handle.info()).parked) == parks
    if parks:
        await cluster.client.tasks.resolve(handle.task_id, keep=True)
    await handle.result(timeout_ms=600_000)
    assert repr(seen[-1]) == repr(Booking(seat="4A") if "seat" in names else Booking())


@service
@dataclass
class Api:
    tokens: list = field(default_factory=lambda: [uuid.uuid4().hex])


SHARED_API = Api()


@pytest.mark.parametrize("api", [Api, lambda: SHARED_API], ids=["own", "global"])
async def test_a_tool_may_change_a_service_in_its_state(cluster, api):
    def change(state):
        state["api"].tokens.append(uuid.uuid4().hex)
        state["seat"] = "4A"

    program = program_of(lambda: {"api": api()}, change, lambda one: one["seat"])
    assert await result_of(cluster, program) == repr("4A")
