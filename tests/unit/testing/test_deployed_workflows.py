"""A deployment job stores a Python workflow for a web application that may only start it."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

import pytest

import agentnode
from agentnode.replay.journal.exception_data import loaded
from coord.client import Client, LimitBudget, NotFoundError, PermissionDeniedError
from coord.testing import LocalCluster
from tests.support.pages import Shell

SHOP = """
from agentnode import Agent, Budget, Rate

agent = Agent()

@agent.task(rate=Rate(5), limits={"bank": 1})
async def pay() -> str:
    return "paid"

@agent.workflow(budget=Budget(100))
def refund():
    return pay.node()
"""


@pytest.mark.cluster(roles=["worker"])
async def test_a_stored_function_needs_only_the_right_to_start(
    cluster: LocalCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", [*sys.path])
    monkeypatch.setitem(sys.modules, "deployed_shop", None)  # removed again after the test
    (tmp_path / "deployed_shop.py").write_text(SHOP, encoding="utf-8")
    shop: dict[str, Any] = {}
    exec(SHOP, shop)
    admin = cluster.client
    await admin.auth.put_role("shop", ["read,start workflow:refund"])
    await admin.auth.put_user("web", ["shop"])
    cluster.work(shop["agent"])

    async with Client(token=(await admin.auth.create_token("web")).text) as web:
        with pytest.raises(PermissionDeniedError, match="coord workflow definition put"):
            await web.workflows.start(shop["refund"])

        token = (await admin.auth.create_token()).text
        put = f"coord workflow definition put deployed_shop.py:refund --token {token}"
        assert await Shell(admin.endpoints).run(put) == "refund stored as version 1\n"
        with pytest.raises(NotFoundError, match="bank"):
            await web.workflows.start(shop["refund"])

        await admin.limits.set("bank", slots=1)
        await web.workflows.start(shop["refund"], workflow_id="r")
        assert await shop["refund"].handle("r").result() == "paid"


@pytest.mark.parametrize(
    ("given", "actual"), [(agentnode.Budget(5), "agentnode.WorkflowBudget"), (5, "int")]
)
async def test_a_limit_names_the_budget_class_that_it_takes(
    cluster: LocalCluster, given: Any, actual: str
) -> None:
    with pytest.raises(
        TypeError, match=f"budget must be a coord.client.LimitBudget, not {actual}$"
    ):
        await cluster.client.limits.set("tokens", budget=given)


def test_the_former_names_of_the_budget_classes_still_load() -> None:
    assert loaded("agentnode.sdk.budgets:Budget") is agentnode.WorkflowBudget is agentnode.Budget
    assert loaded("coord.client.scheduling_types:Budget") is LimitBudget
