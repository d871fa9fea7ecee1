"""The install commands in the documentation and in error messages."""

from __future__ import annotations

import re
import shutil
import sys
import tomllib

import pytest

from tests.support.containers import ROOT, output_of

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
TEXTS = ("*.md", "docs/**/*.md", "examples/**/*.md", "coord/**/*.template", "deploy/Containerfile")
SOURCES = ("coord/**/*.py", "agentnode/**/*.py", "chaos/**/*.py", "examples/**/*.py")


def commands_in(text: str) -> list[str]:
    return re.findall(r"pip (?:install|wheel) [^`\n]+", text)


def is_wrong(command: str) -> bool:
    """Return whether a command looks for this project in an index, names an unknown extra, or has
    brackets that a shell would expand."""
    by_name = re.search(
        r"""[ '"](coord[-_]store|coord|agentnode)(\[.*?\])?+(?![-\w/]| @)""", command
    )
    lists = re.findall(r"(?:\.|\.whl|clone|coord-store)\[(.*?)\]", command)
    extras = {extra for one in lists for extra in one.split(",")}
    unquoted = re.sub(r"""(['"]).*?\1""", "", command)
    return bool(by_name or extras - set(PROJECT["optional-dependencies"]) or "[" in unquoted)


@pytest.mark.parametrize(
    "target", ["coord-store", "-U 'coord-store[s3]'", "agentnode", "'.[s4]'", ".[s3]"]
)
def test_a_wrong_command_is_found(target):
    assert is_wrong(f"pip install {target}")


def test_no_page_or_message_has_a_wrong_command():
    paths = [path for pattern in (*TEXTS, *SOURCES) for path in ROOT.glob(pattern)]
    commands = {one for path in paths for one in commands_in(path.read_text(encoding="utf-8"))}
    assert "pip install ." in commands
    assert not [one for one in commands if is_wrong(one)]


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_the_installation_page_works(tmp_path):
    clone, venv = tmp_path / "clone", tmp_path / "venv"
    for name in ("coord", "agentnode", "chaos"):
        shutil.copytree(ROOT / name, clone / name, ignore=shutil.ignore_patterns("*.pyc"))
    for name in ("pyproject.toml", "setup.py", "README.md", "LICENSE"):
        shutil.copy(ROOT / name, clone)
    git = ("git", "-C", clone, "-c", "user.name=test", "-c", "user.email=test@example.org")
    for step in ("init", "add .", "commit --no-gpg-sign -m release", "tag --no-sign TAG"):
        output_of(*git, *step.split())
    uv = (sys.executable, "-m", "uv")
    output_of(sys.executable, "-m", "venv", venv)
    # uv installs the common dependencies much faster. pip still resolves them.
    output_of(*uv, "pip", "install", "--python", venv, *PROJECT["dependencies"])

    page = (ROOT / "docs/operations/install.md").read_text(encoding="utf-8")
    page = page.replace("https://HOST/REPOSITORY.git", f"file://{clone}")
    commands = dict.fromkeys(commands_in(page.replace("VERSION", PROJECT["version"])))
    assert len(commands) >= 7
    for command in commands:
        installs = command.startswith("pip install")
        line = f'"$0"/bin/{command} {"--no-compile" if installs else ""}'
        output_of("sh", "-c", line, venv, cwd=clone)
        if installs:
            extra = ", opentelemetry.sdk.trace" if "otel" in command else ""
            output_of(venv / "bin/python", "-I", "-c", f"import agentnode{extra}")
            output_of(*uv, "pip", "uninstall", "--python", venv, "coord-store", "opentelemetry-sdk")


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_the_package_works_with_its_oldest_and_newest_dependencies():
    output_of(ROOT / "scripts/test-install", "--long")
