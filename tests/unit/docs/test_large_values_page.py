"""The snippets of docs/guides/large-values.md."""

from __future__ import annotations

from pathlib import Path

import pytest

from coord.testing import LocalCluster
from tests.support.pages import Page, Shell


@pytest.mark.slow
async def test_the_snippets_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    page = Page("guides/large-values.md")
    guide = page.module()
    monkeypatch.chdir(tmp_path)
    (tmp_path / "report.pdf").write_bytes(b"%PDF")
    async with LocalCluster() as cluster, cluster.work(guide.agent):
        await guide.main(cluster.client)
        assert {"1600000", "1000"} <= set(capsys.readouterr().out.splitlines())
        assert "reports/may" in await Shell(cluster.client.endpoints).run(page.block("blob put"))
        assert await cluster.client.blobs.list() == []
    assert (tmp_path / "copy.pdf").read_bytes() == b"%PDF"
