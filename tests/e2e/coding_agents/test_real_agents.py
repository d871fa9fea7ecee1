"""examples/coding_agents with Claude Code, Codex and OpenCode, against a scripted model.

Each trial has an empty environment, its own home directory, and a network with only loopback."""

import os
import subprocess
import sys

import pytest

from tests.e2e.coding_agents.lab import INSTALLED, REAL_AGENTS
from tests.e2e.coding_agents.trials import TRIALS
from tests.support.nodejs import find_node
from tests.support.repositories import ROOT

pytestmark = [pytest.mark.integration, pytest.mark.long, pytest.mark.timeout(1_200)]

# Every process of a PID namespace ends with its first one.
ISOLATED = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child"]


@pytest.mark.parametrize("trial", TRIALS)
@pytest.mark.parametrize("agent", REAL_AGENTS)
def test_a_real_agent(agent, trial, tmp_path):
    if not (INSTALLED / "complete").exists():
        pytest.skip("the agents are not installed: run scripts/setup-coding-agents")
    if not find_node():
        pytest.skip("Node.js 26 is not installed: run scripts/setup-node")
    if sys.platform != "linux" or os.getuid():
        pytest.skip("real agents run only in a network namespace, which needs root on Linux")
    environment = {
        "PATH": os.pathsep.join([os.path.dirname(find_node()), "/usr/sbin", "/sbin", os.defpath]),
        "HOME": str(tmp_path),
        "TMPDIR": str(tmp_path),
        "LANG": "C.UTF-8",
        "PYTHONPATH": str(ROOT),
        "PYTHONPYCACHEPREFIX": sys.pycache_prefix or "",
    }
    python = [sys.executable, "-m", "tests.e2e.coding_agents.trials", trial, agent, tmp_path]
    # The shell stays, because the first process must also collect orphans.
    command = [*ISOLATED, "sh", "-ec", 'ip link set lo up; "$@"; exit', "sh", *python]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
