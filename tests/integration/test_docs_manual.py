"""The snippets of the guides to the client and to locks, and of the quota page.

They all run in this process, as the administrator of one secured node."""

from __future__ import annotations

import asyncio
import re
import shlex
import threading
from collections.abc import Iterator
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from coord.node.config import load_config
from coord.node.provision.cluster import CREDENTIALS
from tests.support.coord_command import coord_here
from tests.support.pages import Page
from tests.support.secured_endpoint import secured_endpoint

PRINTED = {
    "guides/client.md": ["b'HELLO'\n", "b'bonjour'\n", "100 of 100 done\n"],
    "guides/coordination.md": [
        "done\n",
        re.escape("[1, 2, 3]\n"),
        "put config/model\ndelete config/model\n",
        re.escape("(b'agents/a1',) False\nNone\n"),
        re.escape("the leader is 10.0.0.1\nFalse\n"),
        r"(?s).*\[10, 20, 30\]\n.*",
    ],
}
# tests/e2e/test_store_guides.py runs the blocks that start, stop or add nodes.
NEEDS_NODES = re.compile(r"scripts/cluster|holder\.py|127\.0\.0\.1:84|add_node")


def blocks(page: str, language: str) -> list[str]:
    return [one for one in Page(page).blocks(language) if not NEEDS_NODES.search(one)]


def commands(page: str) -> list[list[str]]:
    """Return the arguments of each `coord` command in the page's shell blocks."""
    lines = [
        shlex.split(line, comments=True) for line in "".join(blocks(page, "bash")).splitlines()
    ]
    assert {line[0] for line in lines} == {"coord"}
    return [line[1:] for line in lines]


@pytest.fixture(scope="module")
def credentials(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """Run the node in a thread, because the snippets start event loops of their own."""
    folder = tmp_path_factory.mktemp("manual") / "cluster"
    loop, stack = asyncio.new_event_loop(), AsyncExitStack()
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    try:
        started = stack.enter_async_context(secured_endpoint(folder))
        asyncio.run_coroutine_threadsafe(started, loop).result()
        yield folder / CREDENTIALS
    finally:
        asyncio.run_coroutine_threadsafe(stack.aclose(), loop).result()
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


@pytest.fixture
def shell(credentials: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("COORD_CREDENTIALS", str(credentials))
    monkeypatch.delenv("COORD_ENDPOINTS", raising=False)
    monkeypatch.chdir(tmp_path)
    return tmp_path


def run_page(page: str, capture: pytest.CaptureFixture[str]) -> dict[str, str]:
    """Run the page's commands in order. Return the last output of each, by its first two words."""
    printed = {}
    for arguments in commands(page):
        done = coord_here(capture, *arguments)
        assert done.returncode == 0, f"{arguments}: {done.stderr}"
        printed[" ".join(arguments[:2])] = done.stdout
    return printed


@pytest.mark.slow
@pytest.mark.usefixtures("shell")
@pytest.mark.parametrize("page", PRINTED)
def test_the_programs_of_a_guide(page: str, capsys: pytest.CaptureFixture[str]) -> None:
    for program, expected in zip(blocks(page, "python"), PRINTED[page], strict=True):
        capsys.readouterr()
        shorter = program.replace("sleep(20)", "sleep(0.2)").replace("=interval_s", "=0.05")
        exec(compile(shorter, page, "exec"), {"__name__": "__main__"})
        assert re.fullmatch(expected, capsys.readouterr().out)


@pytest.mark.slow
@pytest.mark.usefixtures("shell")
def test_the_commands_of_the_coordination_guide(capfd: pytest.CaptureFixture[str]) -> None:
    printed = run_page("guides/coordination.md", capfd)
    assert printed.pop("barrier wait").startswith("ready passed as party 1 of 1")
    assert printed.pop("lock explain") == "Lock index is free.\n"
    assert "".join(printed.values()).split() == ["searching", "training", "leading", "serving"]


@pytest.mark.usefixtures("shell")
def test_the_quota_page(capsys: pytest.CaptureFixture[str]) -> None:
    printed = run_page("operations/quotas.md", capsys)
    assert "drop_results_oldest" in printed["queue get"]
    assert "4 GiB" in printed["quota show"]


def test_the_cluster_page(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """The page names other machines, so its file and its options are only validated."""
    (text,) = blocks("operations/cluster.md", "toml")
    (tmp_path / "node.toml").write_text(text, "utf-8")
    assert len(load_config({}, tmp_path / "node.toml").members) == 3
    for arguments in commands("operations/cluster.md"):
        assert coord_here(capsys, *arguments, "--help").returncode == 0, arguments
    assert coord_here(capsys, "member", "add", "--no-such-option", "--help").returncode == 2
