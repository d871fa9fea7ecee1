"""What a node logs while it finishes its last calls, with its client port already closed."""

import pytest
from structlog.testing import capture_logs

from coord.replication.raft.vitals import exchange
from tests.support.backups import real_nodes
from tests.support.faults import STEADY
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("is_stopping", [True, False])
async def test_a_closed_client_port_is_a_problem_unless_the_node_is_stopping(
    tmp_path, monkeypatch, is_stopping
):
    monkeypatch.setattr(exchange, "FAILED_PROBES", 1)
    with capture_logs() as lines:
        async with real_nodes(tmp_path, 3, **STEADY) as nodes:
            leader = await nodes.leader()
            node = next(one for one in nodes.running if one is not leader)
            server, close = node.server, node.server.stop
            vitals = server.replicator.vitals

            async def close_slowly(grace_s):
                await close(grace_s)
                await eventually(lambda: vitals.is_unreachable)
                reports = vitals.fresh_reports()
                await eventually(lambda: vitals.fresh_reports() != reports)  # some ticks later

            if is_stopping:
                monkeypatch.setattr(server, "stop", close_slowly)
                await nodes.stop(node)
            else:
                await close_slowly(0)
    assert any(line["event"] == "client_port_unreachable" for line in lines) != is_stopping
