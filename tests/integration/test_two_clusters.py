"""Real nodes of two clusters that have the same name."""

from unittest.mock import patch

import pytest

from coord.cli.cluster.status import show_status
from coord.cli.common import Common
from coord.cli.output import Format
from coord.cli.remote import Remote
from coord.client import Client, FailedPreconditionError
from tests.support.disk_nodes import DiskNodes
from tests.support.doctor import findings_of, has

pytestmark = pytest.mark.slow


async def test_calls_fail_but_status_and_doctor_work(tmp_path, capsys, monkeypatch):
    monkeypatch.setattr("coord.client.transport.discovery.COMPARE_WAIT_S", 30)
    async with DiskNodes(tmp_path / "a") as first, DiskNodes(tmp_path / "b") as second:
        await first.serving()
        await second.serving()
        async with first.client() as client:  # so that its log is the longer one
            for _ in range(5):
                await client.kv.put("key", "value")
        endpoints = ",".join(first.endpoints() + second.endpoints())

        async with Client(endpoints) as client:
            with pytest.raises(FailedPreconditionError, match="different clusters") as caught:
                await client.kv.put("key", "value")
        assert all(address in str(caught.value) for address in endpoints.split(","))

        cli = Remote(Common(endpoints, Format.JSON))
        with patch.object(cli.out, "json") as printing:
            await show_status(cli)
        assert printing.call_args.args[0]["leader"] == "n1"
        assert "the endpoints belong to different clusters" in capsys.readouterr().err

        findings = await findings_of(endpoints)
        assert has(findings, "warning split-brain"), findings
        assert not any("different clusters" in one for one in findings)  # no check has failed
