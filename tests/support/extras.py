"""Skipping the tests of an adapter whose extra is not installed."""

from __future__ import annotations

import tomllib
from importlib import metadata
from pathlib import Path

import pytest
from packaging.requirements import Requirement

_PROJECT = Path(__file__).resolve().parents[2] / "pyproject.toml"


def requirements_of(extra: str) -> list[Requirement]:
    extras = tomllib.loads(_PROJECT.read_text(encoding="utf-8"))["project"]["optional-dependencies"]
    return [Requirement(text) for text in extras[extra]]


def needs_extra(*extras: str) -> None:
    """Skip the calling module or test unless these extras are installed. An installed framework
    that its adapter cannot import is a failure, not a reason to skip."""
    for extra in extras:
        for requirement in requirements_of(extra):
            try:
                metadata.version(requirement.name)
            except metadata.PackageNotFoundError:
                reason = f"{requirement.name} is not installed: pip install -e '.[{extra}]'"
                pytest.skip(reason, allow_module_level=True)
