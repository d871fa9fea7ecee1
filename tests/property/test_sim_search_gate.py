"""The release gate's search for new bugs. Its seeds are fresh in every run."""

from __future__ import annotations

import subprocess
import sys

import pytest


@pytest.mark.long
@pytest.mark.timeout(1_500)
def test_ten_minutes_of_search_find_nothing() -> None:
    command = [sys.executable, "-m", "chaos", "sim", "--search", "10"]
    # pytest captures the output, so that it also shows the seeds after a timeout.
    assert subprocess.run(command, check=False).returncode == 0
