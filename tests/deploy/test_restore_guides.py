"""The restores of the deployment guides stop at whichever command fails.

test_under_podman.py, test_under_systemd.py and tests/kubernetes run them on real nodes."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.support.bash import paste
from tests.support.pages import Page, Shell

COMPOSE = Page("operations/deploy.md", "Docker Compose")
SYSTEMD = Page("operations/deploy.md", "systemd")
KUBERNETES = Page("operations/kubernetes.md")
BLOCKS = {
    "compose-stop": COMPOSE.block("backup list"),
    "compose": COMPOSE.block("backup restore"),
    "systemd": SYSTEMD.block("backup restore"),
    "kubernetes-stop": KUBERNETES.block("backup list"),
    "kubernetes": KUBERNETES.block("backup restore"),
}


async def commands_run(block: str, failing: int = 0) -> int:
    count = 0

    async def program(*_: str) -> None:
        nonlocal count
        count += 1
        assert count != failing

    names = ("cd", "mv", "docker", "helm", "kubectl", "runuser", "systemctl")
    block = "set -o pipefail; grep() { cat; }\n" + block  # these programs have only exit codes
    await paste(Shell([], **dict.fromkeys(names, program)), block, fails=failing > 0)
    return count


@pytest.mark.parametrize("name", BLOCKS)
async def test_nothing_runs_after_a_failure(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "data").mkdir()
    total = await commands_run(BLOCKS[name])
    assert total > 1
    for failing in range(1, total + 1):
        assert await commands_run(BLOCKS[name], failing) == failing


@pytest.mark.parametrize(("coord", "code"), [("false", 1), ("true", 9)])
def test_compose_verifies_the_backup_although_podman_loses_exit_codes(
    coord: str, code: int
) -> None:
    docker = 'docker() { [ "$2" = run ] || exit 9; "${@:7}" || true; }\n'  # 9 at `compose stop`
    script = docker + BLOCKS["compose"].replace("coord backup verify", coord)
    assert subprocess.run(["bash", "-c", script], check=False).returncode == code
