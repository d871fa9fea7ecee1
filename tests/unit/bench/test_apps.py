"""The benchmarks' agents are valid, also those of scenarios that only long tests run."""

import subprocess
import sys

import pytest

APPS = ("chat_app", "checked_app", "coord_agent", "fleet_process", "takeover_app")


@pytest.mark.slow
def test_every_agent_declares_its_tasks(pytestconfig):
    program = "\n".join(f"from bench.apps.{name} import agent" for name in APPS)
    done = subprocess.run(
        [sys.executable, "-c", program],
        cwd=pytestconfig.rootpath,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
