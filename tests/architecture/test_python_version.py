"""Every place that names the required Python agrees, and an older one gets a clear message."""

import ast
import runpy
import sys
import tomllib

import pytest

from tests.support.suite import ROOT

REQUIRED = (ROOT / ".python-version").read_text(encoding="utf-8").strip()


def test_the_project_and_its_tools_name_one_version():
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
    assert settings["project"]["requires-python"] == f">={REQUIRED}"
    assert settings["tool"]["mypy"]["python_version"] == REQUIRED
    assert settings["tool"]["ruff"]["target-version"] == f"py{REQUIRED.replace('.', '')}"
    template = ROOT / "coord/cli/new_project/pyproject.toml.template"
    assert f'requires-python = ">={REQUIRED}"' in template.read_text(encoding="utf-8")


def test_an_older_python_is_refused(monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(sys, "version_info", (3, 14, 8))
        with pytest.raises(ImportError, match=f"needs Python {REQUIRED} or newer"):
            runpy.run_path(str(ROOT / "coord/__init__.py"))


@pytest.mark.parametrize(
    "path",
    [
        "setup.py",
        "coord/__init__.py",
        "agentnode/__init__.py",
        "agentnode/command.py",
        "chaos/__init__.py",
    ],
)
def test_an_older_python_can_parse_what_precedes_the_refusal(path):
    ast.parse((ROOT / path).read_text(encoding="utf-8"), feature_version=(3, 9))
