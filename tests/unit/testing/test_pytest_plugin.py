"""The fixture `cluster` and its seed, as projects of users see them."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

TESTS = """
import pytest

@pytest.mark.asyncio
async def test_any_seed(cluster):
    assert not cluster.seed

@pytest.mark.asyncio
@pytest.mark.cluster(seed=7, crash_permille=5)
async def test_own_seed(cluster):
    assert cluster.seed != 7

def test_without_a_cluster():
    assert False
"""


def run(folder: Path, *options: str) -> str:
    """Return what pytest says of the tests, with pytest-asyncio in its strict mode."""
    (folder / "test_seeds.py").write_text(TESTS, encoding="utf-8")
    quiet = ("-p", "no:cacheprovider", "--tb=short", "--strict-markers")
    unused = ("-pno:langsmith_plugin", "-pno:hypothesispytest", "-pno:xdist")  # slow to import
    command = [sys.executable, "-m", "pytest", *quiet, *unused, *options, "test_seeds.py"]
    done = subprocess.run(
        command, cwd=folder, capture_output=True, text=True, timeout=60, check=False
    )
    return done.stdout


@pytest.mark.slow
def test_a_failed_test_shows_its_seed(tmp_path: Path) -> None:
    said = run(tmp_path)
    assert "3 failed" in said, said
    assert said.count("run this test again with --cluster-seed=") == 2
    assert "--cluster-seed=7" in said


@pytest.mark.long
def test_the_option_decides(tmp_path: Path) -> None:
    assert "1 failed, 2 passed" in run(tmp_path, "--cluster-seed=0")


@pytest.mark.slow
def test_pytest_loads_the_cluster_only_when_a_test_asks_for_it() -> None:
    program = "import sys, coord.pytest_plugin; print('grpc' in sys.modules)"
    done = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    )
    assert done.stdout == "False\n"
