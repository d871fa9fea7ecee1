"""This suite has fixed seeds unless it runs with `--long`: see tests/conftest.py."""

import random

import pytest


@pytest.fixture(autouse=True)
def _default_run(pytestconfig):
    if pytestconfig.getoption("--long") or pytestconfig.getoption("--cluster-seed") is not None:
        pytest.skip("this run uses other seeds")


def test_the_random_module_is_seeded():
    assert random.getstate() == random.Random(0).getstate()


async def test_a_cluster_is_seeded(cluster):
    assert cluster.seed == 0


@pytest.mark.cluster(seed=7)
async def test_a_marker_keeps_its_seed(cluster):
    assert cluster.seed == 7


@pytest.mark.cluster(roles=["worker"])
async def test_a_marker_keeps_its_other_options(cluster, request):
    assert cluster.seed == 0
    assert request.node.get_closest_marker("cluster").kwargs["roles"] == ["worker"]
