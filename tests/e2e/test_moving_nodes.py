"""Nodes restart at new IP addresses, and DNS caches learn of that late."""

import json
import os
import subprocess
import sys

import pytest

from tests.support.containers import ROOT, tool
from tests.support.moving_pods import OLD_ADDRESSES
from tests.support.stale_resolvers import restart_behind_a_stale_resolver
from tests.support.typescript import needs_typescript

pytestmark = pytest.mark.slow


async def test_a_restarted_node_is_ready_only_when_its_peers_reach_it(tmp_path):
    await restart_behind_a_stale_resolver(tmp_path, stale_s=2)


@pytest.mark.long
@pytest.mark.timeout(600)
@needs_typescript
@pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")
@pytest.mark.parametrize("old_address", OLD_ADDRESSES)
def test_every_client_follows_two_rollouts_without_an_error(tmp_path, old_address):
    """Run it with `-s` to see each client's longest pause."""
    tool("ip")
    namespaces = "--net", "--mount", "--pid", "--kill-child", "--mount-proc"
    rollouts = sys.executable, "-m", "tests.support.moving_pods", tmp_path, old_address
    direct = {name: text for name, text in os.environ.items() if "proxy" not in name.lower()}
    pauses_s = json.loads(
        subprocess.check_output([tool("unshare"), *namespaces, *rollouts], cwd=ROOT, env=direct)
    )
    print(pauses_s)
    assert len(pauses_s) == 6
