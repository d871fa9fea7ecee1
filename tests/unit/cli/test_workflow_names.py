"""Short forms of the names of nodes: no two nodes have the same one."""

from __future__ import annotations

from coord.cli.workflows.names import short_names
from coord.client import NodeState, WorkflowNode


def shortened(*names: str) -> list[str]:
    found = short_names([WorkflowNode(name, NodeState.OPEN) for name in names])
    assert [*found] == [*names]
    assert len({*found.values()}) == len(names)
    return [*found.values()]


def test_names_that_are_not_long_stay() -> None:
    assert shortened("plan", "plan/check", "check") == ["plan", "plan/check", "check"]


def test_the_end_of_a_name_is_enough_if_no_other_one_has_it() -> None:
    names = ("plan_the_journey/17/find_a_hotel", "plan_the_journey/18/find_a_hotel")
    assert shortened(*names) == ["…/17/find_a_hotel", "…/18/find_a_hotel"]
    assert shortened(*names, "plan_the_journey/17/pay_for_all")[2] == "…/pay_for_all"


def test_plans_within_plans_are_counted() -> None:
    names = [f"{'plan_next/' * depth}look_up" for depth in range(1, 5)]
    assert shortened(*names) == [
        "plan_next/look_up",
        "plan_next×2/look_up",
        "plan_next×3/look_up",
        "plan_next×4/look_up",
    ]


def test_a_name_that_looks_like_a_short_form_keeps_it() -> None:
    names = ("plan_next/plan_next/look_up", "plan_next×2/look_up", "other/look_up")
    assert shortened(*names) == [*names]
