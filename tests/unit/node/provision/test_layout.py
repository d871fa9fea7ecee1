"""The nodes of a cluster that is set up: how they are written, and what is refused."""

from __future__ import annotations

import pytest

from coord.node.provision.layout import (
    ClusterPlan,
    NodePlan,
    ProvisionError,
    node_in,
    nodes_in,
    plan_in,
)


def test_nodes_have_the_usual_ports_unless_they_name_others() -> None:
    one, two, three = nodes_in("n1=host1, n2=10.0.0.2:8000,n3=[fd00::3]")
    assert (one.client_address, one.peer_address) == ("host1:7400", "host1:7500")
    assert (two.client_address, two.peer_address) == ("10.0.0.2:8000", "10.0.0.2:8100")
    assert three.client_address == "[fd00::3]:7400"


def test_a_number_means_nodes_on_this_machine() -> None:
    nodes = nodes_in("3")
    assert [node.client_address for node in nodes] == [f"127.0.0.1:{7400 + i}" for i in range(3)]
    assert all(node.is_local for node in nodes)


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("host1,host2", "ID=HOST"),
        ("n1=", "ID=HOST"),
        ("", "ID=HOST"),
        ("-n=host1", "invalid node id"),
        ("n1=host1:0", "HOST:PORT"),
        ("n1=host1:65500", "HOST:PORT"),
        ("n1=host1:http", "HOST:PORT"),
        ("n1=ho st", "HOST:PORT"),
        ("n1=fd00::3", "brackets"),
        ("n1=0.0.0.0", "that other nodes can reach"),
        ("n1=host1,n1=host2", "n1 appears twice"),
        ("n1=host1,N1=host2", "n1 appears twice"),
        ("n1=host1,n2=host1", "host1:7400 appears twice"),
        ("n1=host1:7400,n2=host1:7500", "host1:7500 appears twice"),
        ("0", "1 to 9"),
        ("10", "1 to 9"),
    ],
)
def test_a_mistake_is_named(text: str, says: str) -> None:
    with pytest.raises(ProvisionError, match=says) as caught:
        nodes_in(text)
    assert "\n" not in str(caught.value)


def test_the_record_gives_the_plan_back() -> None:
    plan = ClusterPlan("c", nodes_in("n1=host1,n2=host2"), client_certificates=True)
    assert plan_in(plan.as_json()) == plan


def test_a_node_that_is_there_is_not_added_again() -> None:
    plan = ClusterPlan("c", (NodePlan("n1", "host1"),))
    with pytest.raises(ProvisionError, match="twice"):
        plan.with_node(node_in("n2=host1"))
