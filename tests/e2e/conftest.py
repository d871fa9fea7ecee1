"""Clusters that tests share, because starting one costs more than most tests do.

A test gets three running nodes with empty logs, and the data that earlier tests wrote. It may leave
nodes down. After a failure, the next test gets a new cluster.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator

import pytest

from coord.localcluster import LocalCluster, free_base_port
from tests.support.faults import STEADY


def _for_the_session(
    folders: pytest.TempPathFactory, settings: dict[str, int]
) -> Iterator[LocalCluster]:
    directory = folders.mktemp("shared") / "cluster"
    cluster = LocalCluster(directory, nodes=3, base_port=free_base_port(3), settings=settings)
    yield cluster
    cluster.down(grace_ms=0, wipe=True)


def _for_one_test(cluster: LocalCluster, session: pytest.Session) -> Iterator[LocalCluster]:
    cluster.up()
    logs = [cluster.log_path(node_id) for node_id in cluster.node_ids]
    for log in logs:
        log.write_bytes(b"")
    failures = session.testsfailed
    yield cluster
    if session.testsfailed > failures:
        for log in logs:
            print(f"--- {log}\n{log.read_text(errors='replace')[-5_000:]}")
        cluster.down(grace_ms=0, wipe=True)


@pytest.fixture(scope="session")
def _default_nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    yield from _for_the_session(tmp_path_factory, {})


@pytest.fixture(scope="session")
def _steady_nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    yield from _for_the_session(tmp_path_factory, STEADY | {"journal_reserve_bytes": 65_536})


@pytest.fixture
def default_cluster(
    _default_nodes: LocalCluster, request: pytest.FixtureRequest
) -> Iterator[LocalCluster]:
    """A cluster with default settings, for tests that need an election timeout to expire."""
    yield from _for_one_test(_default_nodes, request.session)


@pytest.fixture
def cluster(_steady_nodes: LocalCluster, request: pytest.FixtureRequest) -> Iterator[LocalCluster]:
    """A cluster whose leader changes only when the test causes it."""
    yield from _for_one_test(_steady_nodes, request.session)


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> Generator[None]:
    """Run the files that use these clusters last, because idle nodes use CPU time too."""
    yield
    shared = {"_default_nodes", "_steady_nodes"}
    users = {one.path for one in items if shared.intersection(getattr(one, "fixturenames", ()))}
    items.sort(key=lambda one: one.path in users)
