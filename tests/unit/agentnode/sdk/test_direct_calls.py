"""A task function that is called directly has no cluster, and a plain one has no event loop."""

from __future__ import annotations

import uuid

import pytest
from pydantic import BaseModel, Field
from structlog.testing import capture_logs

from agentnode import Agent, PermanentError, ReplayError, TaskContext
from agentnode.handler.requests import begin_request


class Order(BaseModel):
    item: str
    id: str = Field(default_factory=lambda: uuid.uuid4().hex)


def item_of(order: Order) -> str:
    return order.item


def add_tea(items: list[str]) -> None:
    items.append("tea")


def count() -> int:
    return "many"  # type: ignore[return-value]


def test_a_generated_field_and_a_changed_argument_are_rejected() -> None:
    @Agent().task()
    def shop(ctx: TaskContext, order: Order | None = None) -> None:
        ctx.step(add_tea, [ctx.step(item_of, order or Order(item="jam"))])

    with pytest.raises(ReplayError, match=r"Order\.id, whose default_factory"):
        shop()
    with pytest.raises(ReplayError, match="changed its argument 'items'"):
        shop(Order(item="jam", id="1"))


def test_a_result_of_the_wrong_type_is_reported() -> None:
    @Agent().task()
    def shop(ctx: TaskContext) -> int:
        return ctx.step(count)

    with pytest.raises((PermanentError, ReplayError), match="count"):
        shop()


def test_model_requests_do_not_pile_up() -> None:
    @Agent().task()
    def ask(ctx: TaskContext) -> bool:
        begin_request(ctx, model="small").billed({"model": "small"}, {"usd": 1})
        return ctx._held.spending.has_unsent_calls

    with capture_logs() as logs:
        assert not ask()
    assert logs == []
