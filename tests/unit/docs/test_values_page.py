"""The example of docs/guides/values.md does what its comments say."""

from __future__ import annotations

import re
import runpy
from pathlib import Path

PAGE = Path(__file__).parents[3] / "docs" / "guides" / "values.md"


def test_the_example(tmp_path, capsys):
    (code,) = re.findall(r"```python\n(.*?)```", PAGE.read_text(), re.DOTALL)
    (tmp_path / "example.py").write_text(code)
    runpy.run_path(str(tmp_path / "example.py"))
    payload, error = capsys.readouterr().out.splitlines()
    assert '"password":"sesame"' in payload
    assert '"dryRun":true' in payload
    assert "the argument 'decision' cannot be sent: the value is a Reject" in error
