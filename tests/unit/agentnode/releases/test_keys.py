"""Which key `agentnode run` uses, and which workers pin."""

import os
import stat
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Barrier

import pytest
from typer.testing import CliRunner

from agentnode import cli
from coord.node.provision.cluster import create
from coord.node.provision.layout import ClusterPlan, local_nodes
from coord.security.release_key import ensure_release_key

APP = "from agentnode import Agent\nagent = Agent({})\nagent.task(name='a')(lambda p: p)\n"
REMOTE = "--endpoints=127.0.0.1:1,coord.invalid:1"


@pytest.fixture
def run(tmp_path, monkeypatch):
    """Run the command up to the point where it would connect. Return its release, or its error."""
    (project := tmp_path / "project").mkdir()
    monkeypatch.chdir(project)
    monkeypatch.setattr(sys, "path", [*sys.path])
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.delenv("COORD_ENDPOINTS", raising=False)
    releases = []
    monkeypatch.setattr(cli, "_serve", lambda *_, release, **more: releases.append(release))

    def invoke(*options, agent=""):
        Path("keyed_app.py").write_text(APP.format(agent))
        done = CliRunner().invoke(cli.app, ["run", "keyed_app.py", *options])
        sys.modules.pop("keyed_app", None)
        assert done.exit_code in (0, 2), done.output
        return done.output if done.exit_code else releases.pop()

    return invoke


def mode_of(path):
    return stat.S_IMODE(path.stat().st_mode)


def test_a_local_cluster_gets_one_private_key(run, tmp_path):
    first, second = run(), run("--endpoints=localhost:1,[::1]:1")
    (file,) = (tmp_path / "config/coord").iterdir()
    assert first.is_default
    assert first.keys == second.keys == [file.read_text()]
    assert (len(first.keys[0]), mode_of(file), mode_of(file.parent)) == (64, 0o600, 0o700)
    file.chmod(0o644)
    assert f"chmod 600 {file}" in run()
    file.chmod(0o600)
    file.write_text("\n")
    assert "the file is empty" in run()


def test_the_variable_comes_first(run, tmp_path):
    os.environ["COORD_RELEASE_KEY"] = "the newer of two keys, old"
    assert run().keys == run(REMOTE).keys == ["the newer of two keys", "old"]
    assert not (tmp_path / "config").exists()


def test_another_cluster_needs_a_key_or_no_pinning(run):
    run()  # the key of this machine must not count
    for options in [REMOTE], ["--token=coord.a.b"]:
        said = run(*options)
        assert "COORD_RELEASE_KEY" in said
        assert "--no-pin-releases" in said
        assert run(*options, "--no-pin-releases") is None


def test_a_key_that_cannot_be_created_is_reported(run, tmp_path):
    (tmp_path / "config").touch()
    said = run()
    assert "cannot use the release key" in said
    assert "--no-pin-releases" in said


def test_the_key_of_coord_init_is_found_next_to_the_credentials(run, tmp_path):
    files = create(tmp_path / "cluster", ClusterPlan("c", local_nodes(1)))
    key = files.release_key.read_text()
    assert run(f"--credentials={files.credentials}").keys == [key]
    assert mode_of(files.release_key) == 0o600
    holders = [one for one in tmp_path.rglob("*") if one.is_file() and key in one.read_text("l1")]
    assert holders == [files.release_key]


def test_versions_and_reloading_workers_need_no_key(run):
    assert run(REMOTE, agent="version='2'") is None
    assert run(REMOTE, "--reload", "--parent-pid=1") is None
    assert not run("--reload", "--parent-pid=1", "--pin-releases").is_default


def test_workers_that_start_together_agree_on_a_key(tmp_path):
    path, barrier = tmp_path / "new/release.key", Barrier(8)

    def start(_):
        barrier.wait()
        ensure_release_key(path)
        return path.read_text()

    with ThreadPoolExecutor(8) as pool:
        (key,) = set(pool.map(start, range(8)))
    assert len(key) == 64
    assert [*path.parent.iterdir()] == [path]
