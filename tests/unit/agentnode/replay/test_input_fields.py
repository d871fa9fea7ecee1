"""Field access on the parameters of a workflow function."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, NamedTuple

import pytest
from pydantic import BaseModel, Field

from agentnode import Agent, Node
from coord.client import WorkflowFailedError
from coord.testing import LocalCluster
from coord.workflow.expressions import PlaceholderError
from coord.workflow.problems import DefinitionError


class Point(NamedTuple):
    x: int
    y: int


@dataclass
class Address:
    city: str
    at: Point


class Ticket(BaseModel):
    customer: str = Field(alias="customerId")
    address: Address | None = None
    extra: dict[str, int] = {}
    field: str = "f"
    scan: bytes = b""

    @property
    def title(self) -> str:
        return self.customer.title()


TICKET = Ticket(customerId="c1", address=Address("Oslo", Point(3, 4)), extra={"a": 7})
agent = Agent(queue="q")


@agent.task()
async def collect(values: list[Any]) -> list[Any]:
    return values


@agent.task()
async def shout(text: str) -> str:
    return text.upper()


@agent.workflow()
def fields(ticket: Ticket) -> Node[list[Any]]:
    place: Any = ticket.address
    return collect.node([ticket.customer, place.city, place.at.y, ticket.extra["a"], ticket.field])


@agent.workflow()
def city_of(address: Address) -> Node[str]:
    return shout.node(address.city)


@agent.workflow()
def nested(urgent: bool, ticket: Ticket) -> Node[str]:
    return city_of.node(ticket.address)


async def test_fields_reach_tasks_and_child_workflows(cluster: LocalCluster) -> None:
    cluster.work(agent)
    assert await (await fields.start(TICKET)).result() == ["c1", "Oslo", 4, 7, "f"]
    assert await (await nested.start(True, TICKET)).result() == "OSLO"


async def test_a_field_below_none_fails_the_task(cluster: LocalCluster) -> None:
    cluster.work(agent)
    handle = await fields.start(Ticket(customerId="c1"))
    with pytest.raises(WorkflowFailedError, match=r"field 'address\.city'"):
        await handle.result()


@pytest.mark.parametrize(
    ("access", "error", "message"),
    [
        (lambda one: one.custmer, DefinitionError, "Ticket has no field 'custmer'; did you mean"),
        (lambda one: one.address.town, DefinitionError, "ticket.address.town: Address has no"),
        (lambda one: one.customer.id, DefinitionError, "str has no field 'id'"),
        (lambda one: one.scan, DefinitionError, "ticket.scan is bytes"),
        (lambda one: one.title, PlaceholderError, "has no value here"),
        (lambda one: one.customer.upper(), PlaceholderError, "'ticket.customer' has no value"),
    ],
)
def test_a_wrong_field_is_a_definition_error(
    access: Callable[[Any], Any], error: type[Exception], message: str
) -> None:
    @Agent().workflow()
    def flow(ticket: Ticket) -> Node[str]:
        return shout.node(access(ticket))

    with pytest.raises(error, match=message):
        _ = flow.definition
