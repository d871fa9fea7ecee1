"""The builds of the releases, once for all tests here. Tests are skipped where there is no git."""

from __future__ import annotations

import pytest

from tests.support.old_build import OLD_COMMITS, Build, extract, why_missing


@pytest.fixture(scope="session")
def releases(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Build]:
    for commit in OLD_COMMITS:
        if why := why_missing(commit):
            pytest.skip(why)
    return {commit: extract(commit, tmp_path_factory.mktemp("release")) for commit in OLD_COMMITS}


@pytest.fixture(scope="session", params=OLD_COMMITS)
def old(request: pytest.FixtureRequest, releases: dict[str, Build]) -> Build:
    return releases[request.param]
