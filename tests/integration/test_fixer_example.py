"""examples/fixer on the in-memory cluster. tests/e2e/test_workspaces.py runs it under chaos."""

import asyncio
import sys

import pytest

from agentnode import TaskContext, TaskFailedError
from coord.testing import LocalCluster
from examples.fixer import coder, under_faults
from examples.fixer.scripted import create_repository
from tests.support.plain_folders import plain_folder

pytestmark = [pytest.mark.integration, pytest.mark.slow]


@pytest.fixture
def repository(tmp_path, monkeypatch):
    monkeypatch.setenv("AGENTNODE_WORKSPACE_DIR", str(tmp_path / "disk"))
    create_repository(tmp_path / "repository")
    return tmp_path / "repository"


@pytest.mark.parametrize("is_planted", [False, True], ids=["workspace", "plain folder"])
async def test_an_interrupted_edit_is_taken_back(
    repository, tmp_path, monkeypatch, capsys, is_planted
):
    edit, outages = coder.edit, [ConnectionError("interrupted after the write")]

    def interrupted_edit(*arguments):
        output = edit(*arguments)
        if outages:
            raise outages.pop()
        return output

    (folder := tmp_path / "run-1").mkdir()
    with monkeypatch.context() as patch:
        patch.setattr(coder, "edit", interrupted_edit)
        if is_planted:
            patch.setenv("CHAOS_DIR", str(tmp_path))
            patch.setattr(TaskContext, "workspace", plain_folder)
        async with LocalCluster() as cluster:
            cluster.work(coder.agent)
            await under_faults.fix(cluster.client, repository, folder)
    assert not outages
    assert "+    rest = cents % people\n" in (folder / "approved.diff").read_text()
    tests = await asyncio.create_subprocess_exec(
        sys.executable, "-Bm", "unittest", cwd=folder / "tree"
    )
    assert await tests.wait() == 0
    assert await under_faults.check(tmp_path) == is_planted
    complaint = "run-1 differs from an undisturbed run in approved.diff, tree/bills.py"
    assert (complaint in capsys.readouterr().out) == is_planted


@pytest.mark.parametrize(
    ("name", "test_command", "words"),
    [
        ("missing", "false", "git clone failed"),
        ("repository", "true", "already passes"),
        ("repository", "false", "has not fixed the tests"),
    ],
)
async def test_a_run_without_a_fix_says_why(repository, tmp_path, name, test_command, words):
    paths = str(repository.with_name(name)), str(tmp_path / "fixed")
    async with LocalCluster() as cluster:
        cluster.work(coder.agent)
        handle = await coder.fix_tests.submit(*paths, test_command)
        with pytest.raises(TaskFailedError, match=words):
            await handle.result()


@pytest.mark.parametrize("name", ["../outside.txt", "missing.py", "tests"])
def test_the_model_edits_only_files_of_the_repository(repository, tmp_path, name):
    (tmp_path / "outside.txt").write_text("old")
    assert coder.edit(repository, name, "old", "new") == f"the repository has no file {name}"
    assert (tmp_path / "outside.txt").read_text() == "old"
