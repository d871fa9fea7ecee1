"""The first node of an upgrade has only peers of the previous release to tell it who is up."""

import pytest

from tests.support.old_build import RELEASES
from tests.support.stale_resolvers import restart_behind_a_stale_resolver

pytestmark = pytest.mark.slow


async def test_an_upgraded_node_waits_for_a_voter_of_0_8_0(tmp_path, releases):
    # Longer than the five election timeouts after which an unreported voter counts as down.
    await restart_behind_a_stale_resolver(tmp_path, releases[RELEASES["0.8.0"]], stale_s=12)
