"""Under faults, every rented machine is returned, and none while its run still uses it."""

import pytest

from tests.e2e.test_chaos_run import ChaosRun
from tests.e2e.test_chaos_workers import PYTHON, verdicts

pytestmark = [pytest.mark.integration, pytest.mark.slow]
MODULE = "tests.support.chaos_rentals"


def rentals(tmp_path, runs, *options, variables=""):
    worker = f"{variables} {PYTHON} -m agentnode run {MODULE} --slots 32 --lease-ttl-ms 8000"
    load, check = f"{PYTHON} -m {MODULE} {runs}", f"{PYTHON} -m {MODULE} check"
    commands = ("--worker", worker, "--load", load, "--check", check)
    return ChaosRun(tmp_path, *commands, "--seed", "1", *options)


@pytest.mark.long
@pytest.mark.timeout(600)
def test_500_runs_return_their_machines(tmp_path):
    """No worker is frozen: beyond its lease, only the provider could fence its threads."""
    faults = ("--nemesis", "agent-kill,agent-drain,kill,partition")
    run = rentals(tmp_path, 500, "--nodes", "3", *faults, "--duration", "100", "--drain", "120")
    code, printed = run.wait(500)
    assert code == 0, printed


def test_an_early_return_is_caught(tmp_path):
    options = ("--nodes", "1", "--nemesis", "none", "--duration", "15")
    run = rentals(tmp_path, 100, *options, variables="PLANT_EARLY_STOP=1")
    code, printed = run.wait()
    assert (code, verdicts(run)) == (1, {"check command": False}), printed
    assert "was used after its return" in printed
