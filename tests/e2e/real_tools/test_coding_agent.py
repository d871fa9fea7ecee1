"""A coding agent with git, uv, pip and npm cannot tell that it was resumed."""

import asyncio
import functools
import tempfile
from pathlib import Path

import pytest

from coord.localcluster import LocalCluster, free_base_port
from tests.e2e.real_tools import projects
from tests.e2e.real_tools.machine import USER_ID, missing_requirement, set_owner
from tests.e2e.real_tools.registry import local_registries
from tests.e2e.real_tools.trial import Outcome, run_trial

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.timeout(900)]
every_project = pytest.mark.parametrize(
    "project",
    [projects.PLUGGY, projects.MINIMIST, projects.PLUGGY_WITH_SETUP],
    ids=["python", "node", "setup"],
)


@pytest.fixture(scope="module")
def run(tmp_path_factory):
    """Yield a function that runs a trial, once for the same arguments."""
    if reason := missing_requirement():
        pytest.skip(reason)
    cluster = LocalCluster(tmp_path_factory.mktemp("tools") / "cluster", 1, free_base_port(1))
    # The workers' user cannot enter pytest's directories.
    with (
        tempfile.TemporaryDirectory() as shared,
        local_registries(tmp_path_factory.mktemp("registry")) as variables,
    ):
        set_owner(Path(shared), USER_ID)

        @functools.cache
        def run_once(project, **faults) -> Outcome:
            folder = Path(tempfile.mkdtemp(dir=shared))
            return asyncio.run(run_trial(project, folder, variables, **faults))

        try:
            cluster.up()
            variables["COORD_ENDPOINTS"] = ",".join(cluster.endpoints)
            yield run_once
        finally:
            cluster.down(grace_ms=0, wipe=True)


def assert_same(resumed: Outcome, undisturbed: Outcome) -> None:
    assert resumed.exit_codes == undisturbed.exit_codes, "the exit codes differ"
    assert resumed.pushed_tree == undisturbed.pushed_tree, "the pushed trees differ"
    assert resumed.pushed_commits == undisturbed.pushed_commits, "the pushed commits differ"


@every_project
def test_an_undisturbed_run_pushes_its_work(run, project):
    outcome = run(project)
    expected = [(name, name == projects.FAILING_STEP) for name in projects.script(project)]
    assert [(name, code != 0) for name, code in outcome.exit_codes] == expected
    assert len(outcome.pushed_commits) == projects.COMMITS + 2
    assert {"cases/1", *projects.TRACKED_BUT_IGNORED} < outcome.pushed_tree.keys()
    assert outcome.has_repacked_in_background
    assert 0 not in outcome.users


@pytest.mark.parametrize(
    ("project", "step"),
    [
        pytest.param(projects.PLUGGY, "generate", id="python-while-git-repacks"),
        pytest.param(projects.MINIMIST, "serve", id="node-while-a-server-logs"),
        pytest.param(projects.PLUGGY_WITH_SETUP, "add-dependency", id="setup-with-a-new-package"),
    ],
)
def test_a_kill_and_a_wiped_disk_change_nothing(run, project, step):
    resumed = run(project, kill_after=(step,))
    assert_same(resumed, run(project))
    assert len(resumed.directories) == 1


@pytest.mark.long
@every_project
def test_a_kill_and_a_wiped_disk_after_every_step_change_nothing(run, project):
    resumed = run(project, kill_after=tuple(projects.script(project)))
    assert_same(resumed, run(project))
    assert len(resumed.directories) == 1
    assert resumed.has_repacked_in_background


def test_the_comparison_catches_a_resume_that_silently_loses_a_tracked_file(run):
    project, lost = projects.PLUGGY_WITH_SETUP, projects.TRACKED_BUT_IGNORED[0]
    resumed = run(project, kill_after=("rebase",), planted_bug=f"rm -f {lost}")
    with pytest.raises(AssertionError, match="the pushed trees differ"):
        assert_same(resumed, run(project))
