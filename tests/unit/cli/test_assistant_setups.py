"""The guide for coding assistants with husky, in a sandbox, and alongside a local cluster."""

from __future__ import annotations

import errno
import socket
import subprocess
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from coord.client import embedded_store
from coord.client.holdings.hook import hook_warning
from coord.embedded.repository import worktrees_around
from coord.security.credentials import Origin
from tests.support.pages import Page
from tests.support.repositories import git, git_environment, new_repository

REFUSING = "#!/bin/sh\nexit 1  # in place of coord lock check\n"


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    for name in ("GIT_CONFIG_GLOBAL", "GIT_CONFIG_SYSTEM"):
        monkeypatch.setenv(name, git_environment()[name])
    monkeypatch.delenv("COORD_DIR", raising=False)
    monkeypatch.chdir(root := new_repository(tmp_path / "shop", "ann", "bob"))
    return root


def write_script(path: Path, text: str, mode: int = 0o755) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(mode)


def succeeds(script: str, root: Path) -> bool:
    return not subprocess.call(["sh", "-ec", script], cwd=root, env=git_environment())


def test_there_is_a_warning_whenever_git_skips_the_hook(shop: Path) -> None:
    ann = shop.with_name("ann")

    def warning() -> str:
        text = hook_warning(next(worktrees_around(ann)))
        assert bool(text) == succeeds("git commit --allow-empty -m Edit", ann)
        return text

    assert not hook_warning(next(worktrees_around(ann)))  # the hook is optional
    write_script(shop / ".git/hooks/pre-commit", REFUSING, 0o644)
    assert "executable" in warning()
    write_script(shop / ".git/hooks/pre-commit", REFUSING)
    assert not warning()
    git(shop, "config", "core.hooksPath", ".husky/_")
    assert "ann/.husky/pre-commit" in warning()
    write_script(ann / ".husky/pre-commit", REFUSING, 0o644)
    assert "npx husky" in warning()
    write_script(ann / ".husky/_/pre-commit", "#!/bin/sh\nexec sh -e .husky/pre-commit\n")
    assert not warning()


def test_the_guides_commands_merge_from_each_worktree(shop: Path) -> None:
    merge = Page("guides/coding-assistants.md").block("--ff-only")
    for name in ("ann", "bob"):
        assert succeeds(f"touch {name}; git add .; git commit -m Add\n{merge}", shop.parent / name)
    assert {one.name for one in shop.iterdir()} == {".git", "ann", "bob"}


@pytest.mark.parametrize("is_listening", [True, False])
def test_an_assistant_keeps_a_repository_on_its_local_cluster(
    shop: Path, monkeypatch: pytest.MonkeyPatch, is_listening: bool
) -> None:
    def use_store(path: Path) -> object:
        path.mkdir(exist_ok=True)
        return nullcontext(SimpleNamespace(endpoint="store"))

    def choices() -> set[str]:
        """Return what the server, the hook and any other command use."""
        options = {"shared": True, "create": True}, {"shared": True}, {}
        return {embedded_store.store_for_command("coord", Origin(), **one) for one in options}

    monkeypatch.setattr(embedded_store, "is_cluster_configured", lambda _: False)
    monkeypatch.setattr(embedded_store, "use_store", use_store)
    with socket.socket() as cluster:
        cluster.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{cluster.getsockname()[1]}"
        monkeypatch.setattr("coord.client.transport.endpoints.DEFAULT_ENDPOINTS", address)
        if is_listening:
            cluster.listen()
        assert choices() == (expected := {"" if is_listening else "store"})
    monkeypatch.chdir(shop.with_name("ann"))
    assert choices() == expected
    (shop / ".git/coord-store").mkdir(exist_ok=True)
    assert choices() == {"store"}


def test_a_sandbox_is_named(shop: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    denied = OSError(errno.EPERM, "Operation not permitted")
    monkeypatch.setattr(socket.socket, "bind", Mock(side_effect=denied))
    try:
        with pytest.raises(embedded_store.StoreError, match="permitted; in a sandbox, allow"):
            embedded_store.use_store(shop / ".git/coord-store").__enter__()
    finally:
        embedded_store.close_stores()
