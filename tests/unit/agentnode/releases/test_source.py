"""What goes into a release."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from agentnode import Agent
from agentnode.errors import LoadError
from agentnode.releases import archive
from agentnode.releases.own import own_release
from agentnode.runners.loading import load_registry
from coord.security.credentials import Origin
from tests.support.repositories import git, new_repository

APP = """
import importlib
from agentnode import Agent

agent = Agent()


@agent.task()
def work(name: str) -> None:
    import pytest
    from kept_shop.orders import find
    importlib.import_module(f"kept_tools.{name}")
"""
KEPT = {
    "kept_app.py": APP,
    "kept_helper.py": "SCRIPTS = ['./run-checks.py', 'secrets.py', 'missing.py']",
    "run-checks.py": "import kept_rules",
    "kept_rules.py": "",
    "migrate.py": "",
    "kept_shop/__init__.py": "",
    "kept_shop/orders.py": "from . import prices; SCRIPT = 'migrate.py'",
    "kept_shop/prices.py": "import kept_helper",
    "kept_shop/letter.j2": "",
    "kept_tools/search.py": "",
    "prompts/reply.md": "Be brief.",
    "prompts/secretary.md": "",
    "system_prompt.txt": "",
}
LEFT_OUT = [
    *(".env", "prod.env", "credentials.json", "server.pem", "shop.db", "ledger.txt", "unused.py"),
    *("prompts/secrets.yaml", "prompts/api_key.txt", "prompts/.hidden.txt", "prompts/rows.csv"),
    *("secrets.py", "kept_shop/secrets.py", "kept_shop/tests/test_orders.py", "data/orders.json"),
    "prompts/secrets/openai.txt",
]


@pytest.fixture
def release_in(monkeypatch):
    """Return a function that writes an application into a folder, and returns its release."""

    def release(folder, files=KEPT, *, prepare=lambda: None):
        for name, text in (dict.fromkeys(LEFT_OUT, "private") | files).items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_text(text)
        (folder / "prompts/link.txt").symlink_to(folder / ".env")
        with monkeypatch.context() as patch:
            patch.chdir(folder)
            prepare()
            patch.setattr(sys, "path", list(sys.path))
            registry = load_registry("kept_app.py")
            loaded = {"kept_app": sys.modules.pop("kept_app"), "pytest": pytest}
            with monkeypatch.context() as inner:
                inner.setattr("agentnode.releases.source.sys", _System(loaded))
                return own_release(registry, ["default"], "kept_app.py")

    return release


class _System:
    """`sys` in a process that has not imported this test suite."""

    stdlib_module_names = sys.stdlib_module_names

    def __init__(self, modules):
        self.modules = modules


def test_it_has_the_source_the_prompts_and_the_versions_of_libraries(release_in, tmp_path):
    own = release_in(tmp_path / "one")
    manifest = own.archive.manifest
    assert manifest.files.keys() >= KEPT.keys()
    assert manifest.packages == {"pytest": pytest.__version__}
    assert "kept_shop/prices.py" in own.listing()
    stored = own.archive.signed("key")
    archive.verified(stored, manifest.name, ["other", "key"]).unpack(tmp_path / "out")
    assert {name: (tmp_path / "out" / name).read_text() for name in KEPT} == KEPT


def test_its_name_follows_from_its_content(release_in, tmp_path):
    def deploy(files):
        shutil.rmtree(tmp_path / "app", ignore_errors=True)
        return release_in(tmp_path / "app", files)

    first = deploy(KEPT).archive
    assert deploy(KEPT).archive == first
    edited = deploy(KEPT | {"prompts/reply.md": "Be kind.."})
    assert edited.archive.manifest.name != first.manifest.name


def test_no_changed_byte_passes_the_signature(release_in, tmp_path):
    own = release_in(tmp_path).archive
    stored = own.signed("key")
    for place in range(2, len(stored)):
        if stored[place : place + 1] != b"]" or place > stored.index(b"\n"):
            changed = stored[:place] + bytes([stored[place] ^ 1]) + stored[place + 1 :]
            with pytest.raises(archive.UnusableError, match="no key"):
                archive.verified(changed, own.manifest.name, ["key"])


def test_the_size_limit_names_the_largest_files(release_in, tmp_path, monkeypatch):
    monkeypatch.setattr(archive, "MAX_SOURCE_BYTES", 100)
    with pytest.raises(LoadError, match=r"The largest are kept_app\.py"):
        release_in(tmp_path)


def test_what_cannot_be_kept_is_refused_with_the_remedy(release_in, tmp_path, monkeypatch):
    with pytest.raises(LoadError, match="remove"):
        own_release(Agent(version="2").registry, ["default"])
    with pytest.raises(LoadError, match="top level of Python files"):
        own_release(Agent().registry, ["default"])
    monkeypatch.setattr("agentnode.base.identity._taken", {})
    monkeypatch.setenv("COORD_RELEASE_KEY", " , ")
    own = release_in(tmp_path)
    with pytest.raises(LoadError, match="Set COORD_RELEASE_KEY"):
        own.with_keys(["coord.invalid:1"], Origin())
    monkeypatch.setenv("COORD_RELEASE_KEY", "the newer of two keys, old")
    assert own.with_keys(["coord.invalid:1"], Origin()).keys == ["the newer of two keys", "old"]
    assert "COORD_RELEASE_KEY" not in os.environ


PROJECT = {
    "config/agents.yaml": f"""
        api_key: ${{OPENAI_API_KEY}}
        token: your-token-goes-here-in-this-place
        database: postgres://shop:shop@localhost/shop
        task: risk-{"a1" * 20}
        """,
    "bin/pay.sh": "",
    "prompts/secret_santa.md": "",
    "env/a.py": "",
}
PRIVATE = {
    ".env.local": "",
    "config/secrets.yaml": "",
    "deploy/id_ed25519": "-----BEGIN OPENSSH PRIVATE KEY-----\nAAAA",
    "account.json": '{"key": "-----BEGIN PRIVATE KEY-----\\nAAAA"}',
    "books": "SQLite format 3\0",
    "rates/today.csv": "",
    "config/local.yaml": "",
    "out/deep/report.txt": "",
    "config/limits.yaml": "",
    "mounted/..2027_01_01/openai": "",
    "notes.md": f"Use sk-ant-{'a1' * 20} for now.",
    "config/prod.ini": f"OPENAI_API_KEY = {'a1' * 16}",
    "config/database.json": '{"url": "postgres://shop:8fj3k29dk3l2@db/shop"}',
    "config/login": f"coord..{'a' * 43}",
    **dict.fromkeys([".bash_history", ".vault-token", "release-key", "prod.tfvars"], ""),
    **dict.fromkeys(["worker.token", "api_key", "db_password", "prod.env.bak", "a.tfstate"], ""),
}
IGNORES = {
    ".coordignore": "\ufeff# live\r\nrates/\r\n",
    ".gitignore": "/out\n*.yaml\nkept_helper.py",
    "config/.coordignore": "/limits.yaml\npay.sh",
    "config/.gitignore": "!*.yaml\nlocal.*",
}


@pytest.mark.parametrize("has_git", [True, False])
def test_a_pinned_release_has_the_project_without_secrets_and_data(release_in, tmp_path, has_git):
    def prepare():
        Path("bin/pay.sh").chmod(0o755)
        Path("logo.png").write_bytes(b"\x89PNG\r\n\x1a\n\0\0\0")
        Path("wide.txt").write_text("Be brief.", "utf-16")
        if has_git:
            subprocess.run("git init -q && git add .", shell=True, check=True)
        Path("untracked.txt").touch()

    own = release_in(tmp_path / "app", KEPT | PROJECT | PRIVATE | IGNORES, prepare=prepare)
    files = own.archive.manifest.files.keys()
    assert files >= {*KEPT, *PROJECT, "unused.py", "wide.txt"}
    private = {".env", "prod.env", "credentials.json", "shop.db", "prompts/link.txt", *PRIVATE}
    assert not files & {*private, "prompts/api_key.txt", "prompts/secrets/openai.txt"}
    assert ("logo.png" in files, "untracked.txt" in files) == (has_git, not has_git)
    assert "left out  rates (.coordignore)" in own.listing()

    stored = own.archive.signed("key")
    assert own.archive.packed[:32] not in stored
    archive.verified(stored, own.archive.manifest.name, ["new", "key"]).unpack(
        out := tmp_path / "out"
    )
    assert [one for one in files if os.access(out / one, os.X_OK)] == ["bin/pay.sh"]
    assert (out / "bin/pay.sh").stat().st_mode & 0o777 == (0o555 if os.geteuid() else 0o755)
    assert (out / "kept_app.py").read_text() == APP


@pytest.mark.parametrize(
    ("lines", "kept"),
    [
        ("*.md\nbin", {"config/agents.yaml", "prompts/secret_santa.md", "env/a.py"}),
        ("*\n!bin/pay.sh\n!env", {"bin/pay.sh", "env/a.py"}),
    ],
)
def test_a_dockerignore_has_dockers_rules(release_in, tmp_path, lines, kept):
    own = release_in(tmp_path, KEPT | PROJECT | {".dockerignore": lines})
    assert own.archive.manifest.files.keys() & PROJECT.keys() == kept


def test_libraries_in_the_applications_folder_stay_out(release_in, tmp_path):
    installed = {"lib-1.dist-info/RECORD": "kept_rules.py,,"}
    files = release_in(tmp_path, KEPT | installed).archive.manifest.files
    assert KEPT.keys() - files.keys() == {"kept_rules.py"}


def test_a_byte_order_mark_is_no_part_of_a_key(release_in, tmp_path):
    own = release_in(tmp_path).archive
    for signing, reading in ("\ufeffkey", "key"), ("key", "\ufeffkey"):
        assert archive.verified(own.signed(signing), own.manifest.name, [reading]) == own


def test_the_git_commit_is_known_but_is_not_part_of_the_name(release_in, tmp_path):
    def commit():
        git(folder, "add", ".")
        git(folder, "commit", "-m", "Add the application")

    folder = tmp_path / "app"
    untracked = release_in(new_repository(folder))
    shutil.rmtree(folder)
    tracked = release_in(new_repository(folder), prepare=commit)
    assert untracked.commit == ""
    assert tracked.commit == (folder / ".git/refs/heads/main").read_text().strip()
    assert tracked.archive.manifest.name == untracked.archive.manifest.name


def test_another_users_checkout_has_the_same_release(release_in, tmp_path, monkeypatch):
    def prepare():
        git(folder, "init")
        inner = new_repository(tmp_path / "library")
        (inner / "terms.pdf").write_bytes(b"%PDF\0")
        git(inner, "add", ".")
        git(inner, "commit", "-m", "Add the terms")
        git(folder, "-c", "protocol.file.allow=always", "submodule", "add", str(inner))
        git(folder, "add", ".")
        for one in folder, folder / "library":
            git(one, "config", "core.fsmonitor", f"touch {tmp_path}/monitored #")
        Path("customers.csv").touch()

    monkeypatch.setenv("GIT_TEST_ASSUME_DIFFERENT_OWNER", "1")
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)
    monkeypatch.setenv("GIT_CONFIG_NOSYSTEM", "1")
    monkeypatch.setenv("GIT_INDEX_FILE", str(tmp_path / "index-of-a-hook"))
    folder = tmp_path / "app"
    files = release_in(folder, prepare=prepare).archive.manifest.files
    assert files.keys() & {"library/terms.pdf", "customers.csv"} == {"library/terms.pdf"}
    assert not (tmp_path / "monitored").exists()


def test_a_checkout_that_git_cannot_read_is_reported(release_in, tmp_path):
    with capture_logs() as logs:
        own = release_in(tmp_path, KEPT | {".git": "gitdir: ../not-mounted"})
    assert "prompts/reply.md" in own.archive.manifest.files
    assert "git cannot list the checkout's files" in str(logs)
