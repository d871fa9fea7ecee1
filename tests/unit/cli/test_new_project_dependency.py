"""The pyproject.toml of `coord new` names the source of the installed coord, and never an index."""

from __future__ import annotations

import json
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from coord.cli import install_source
from tests.support.cli import Cli

GIT = {"vcs_info": {"vcs": "git", "commit_id": "abc123", "requested_revision": "main"}}


@pytest.fixture
def root(tmp_path, monkeypatch) -> Path:
    folder = tmp_path / 'my "libs" #1 🐍'
    (folder / "coord_store-0.8.0.dist-info").mkdir(parents=True)
    monkeypatch.setattr(install_source, "IMPORT_ROOT", folder)
    return folder


@pytest.fixture
def create(root, tmp_path, monkeypatch, capsys):
    def run(record: object = None, name: str = "shop") -> tuple[dict, str]:
        if record is not None:
            (root / "coord_store-0.8.0.dist-info/direct_url.json").write_text(json.dumps(record))
        result = Cli(monkeypatch, capsys)("new", str(tmp_path / name))
        text = (tmp_path / name / "pyproject.toml").read_text(encoding="utf-8")
        assert "SECRET" not in text + result.out + result.err
        return tomllib.loads(text), result.err

    return run


@pytest.mark.parametrize(
    ("url", "more", "expected"),
    [
        ("https://me:SECRET@host:8/c.git", GIT, "git+https://host:8/c.git@abc123"),
        ("https://SECRET@host/c", GIT, "git+https://host/c@abc123"),
        ("https://me@work:SECRET@host/c", GIT, "git+https://host/c@abc123"),
        ("ssh://git:SECRET@host/c", GIT, "git+ssh://git@host/c@abc123"),
        ("ssh://host/c", GIT | {"subdirectory": "a"}, "git+ssh://host/c@abc123#subdirectory=a"),
        ("https://host/c.whl?token=SECRET#SECRET", {}, "https://host/c.whl"),
        ("file://PATH", {}, "file://PATH"),
        ("file://PATH", GIT, "git+file://PATH@abc123"),
    ],
)
def test_the_recorded_url_is_used_without_credentials(create, root, url, more, expected):
    path = root.as_uri().removeprefix("file://")
    settings, _ = create({"url": url.replace("PATH", path), **more})
    (coord,) = map(Requirement, settings["project"]["dependencies"])
    assert (coord.name, coord.url) == ("coord-store", expected.replace("PATH", path))


def test_an_editable_clone_stays_editable_with_uv(create, root):
    (root / "pyproject.toml").write_text('project.name = "coord-store"')
    settings, _ = create()
    assert settings["project"]["dependencies"] == [f"coord-store @ {root.as_uri()}"]
    assert settings["tool"]["uv"]["sources"]["coord-store"] == {"path": str(root), "editable": True}


@pytest.mark.parametrize("record", [None, [], {}, {"url": "file:///deleted/coord_store.whl"}])
def test_an_unknown_source_is_reported_and_no_index_replaces_it(create, record):
    settings, warning = create(record)
    assert settings["project"]["dependencies"] == []
    assert settings["tool"]["uv"]["managed"] is False
    assert "add its URL to pyproject.toml" in warning


@pytest.mark.parametrize(
    ("folder", "name"),
    [("_Shop Agent!", "shop-agent"), ("agentnode", "agentnode-agent"), ("代理", "my-agent")],
)
def test_any_folder_gives_a_valid_name_that_hides_no_dependency(create, folder, name):
    assert create(name=folder)[0]["project"]["name"] == name
