"""The generated pages of docs/reference/ match the code."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from bench.bounds.cases import CASES
from scripts.lib import gen_limit_docs
from scripts.lib.gen_docs import FOLDER, PAGES, outdated


@pytest.mark.slow
def test_only_an_edited_page_is_outdated(tmp_path: Path) -> None:
    for name in PAGES:
        shutil.copy(FOLDER / name, tmp_path)
    edited = tmp_path / "limits.md"
    committed = edited.read_text("utf-8")
    edited.write_text(f"A remark.\n{committed}", "utf-8")
    found = outdated(tmp_path)
    assert list(found) == [edited], "run scripts/gen_docs"
    assert found[edited] == committed, "run scripts/gen_docs"


def test_limits_are_shown_with_their_units() -> None:
    page = gen_limit_docs.page()
    assert "| `max_txn_rows` | 2,400 |" in page
    assert "| `max_reply_bytes_per_session` | 32 MiB |" in page
    assert "| `max_name_bytes` | 256 bytes |" in page
    assert "| `max_audit_age_ms` | 90 d |" in page


def test_every_measured_request_has_a_time() -> None:
    page = (FOLDER / "request-times.md").read_text("utf-8")
    for case in CASES:
        assert f"| {case.name} |" in page, "run .venv/bin/python -m bench.bounds"
