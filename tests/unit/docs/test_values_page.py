"""The example of docs/reference/serialization.md does what its comments say."""

from __future__ import annotations

from tests.support.pages import Page


def test_the_example(capsys):
    Page("reference/serialization.md").module()
    payload, error = capsys.readouterr().out.splitlines()
    assert '"password":"sesame"' in payload
    assert '"dryRun":true' in payload
    assert "'decision'" in error
    assert "Reject" in error
