"""The snippets of docs/guides/large-values.md."""

from __future__ import annotations

from pathlib import Path

import pytest

from coord.testing import LocalCluster
from tests.support.pages import Page, Shell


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


async def test_a_document_that_is_too_large_for_a_list_is_mapped() -> None:
    guide = Page("guides/large-values.md").module()
    async with LocalCluster() as cluster, cluster.work(guide.agent):
        run = await guide.translate_book.start("book", "a" * 600_000 + "\f" + "b" * 600_000)
        assert await (await run.result()).all() == ["A" * 600_000, "B" * 600_000]
