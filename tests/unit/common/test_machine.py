"""The CPUs and memory that a process may use."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from coord.common.machine import usable_cpus, usable_memory_bytes

GIB = 1024**3


def write(root: Path, files: dict[str, str]) -> Path:
    for name, text in {"proc/meminfo": "MemTotal:       16777216 kB\n", **files}.items():
        path = root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    return root


def machine_with(root: Path, files: dict[str, str]) -> int:
    return usable_memory_bytes(write(root, files))


def test_without_control_groups_it_is_what_the_machine_has(tmp_path: Path) -> None:
    assert machine_with(tmp_path, {}) == 16 * GIB


def test_version_2_of_control_groups_the_strictest_of_all_above(tmp_path: Path) -> None:
    files = {
        "proc/self/cgroup": "0::/a/b\n",
        "sys/fs/cgroup/a/b/memory.max": "max\n",
        "sys/fs/cgroup/a/memory.max": str(2 * GIB),
    }
    assert machine_with(tmp_path, files) == 2 * GIB


def test_in_a_container_the_limit_is_that_of_the_top(tmp_path: Path) -> None:
    files = {"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": str(GIB)}
    assert machine_with(tmp_path, files) == GIB


def test_version_1_of_control_groups(tmp_path: Path) -> None:
    files = {
        "proc/self/cgroup": "4:cpu:/x\n9:memory:/docker/1\n",
        "sys/fs/cgroup/memory/docker/1/memory.limit_in_bytes": str(3 * GIB),
        "sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n",
    }
    assert machine_with(tmp_path, files) == 3 * GIB


def test_nonsense_is_no_limit(tmp_path: Path) -> None:
    files = {"proc/self/cgroup": "what\n0::/\n", "sys/fs/cgroup/memory.max": "lots"}
    assert machine_with(tmp_path, files) == 16 * GIB


@pytest.fixture
def large_host(monkeypatch: pytest.MonkeyPatch) -> None:
    """A host with 64 CPUs, of which the affinity mask has 16."""
    monkeypatch.setattr(os, "cpu_count", lambda: 64)
    monkeypatch.setattr(os, "sched_getaffinity", lambda pid: set(range(16)), raising=False)


V1, V2 = "9:cpuset:/\n4:cpu,cpuacct:/docker/1\n0::/\n", "0::/pod/app\n"


@pytest.mark.usefixtures("large_host")
@pytest.mark.parametrize(
    ("groups", "files", "cpus"),
    [
        ("", {}, 16),
        (V2, {"pod/app/cpu.max": "max 100000"}, 16),
        (V2, {"pod/app/cpu.max": "3200000 100000"}, 16),
        (V2, {"pod/app/cpu.max": "250000 100000"}, 3),
        (V2, {"pod/app/cpu.max": "800000 100000", "pod/cpu.max": "200000 50000"}, 4),
        (V2, {"cpu.max": "10000 100000"}, 1),
        (V2, {"cpu.max": "100000 0", "pod/cpu.max": "lots"}, 16),
        (V1, {"cpu/cpu.cfs_quota_us": "-1", "cpu/cpu.cfs_period_us": "100000"}, 16),
        (V1, {"cpu/cpu.cfs_quota_us": "200000", "cpu/cpu.cfs_period_us": "100000"}, 2),
        (
            V1,
            {"cpu/docker/1/cpu.cfs_quota_us": "500", "cpu/docker/1/cpu.cfs_period_us": "100"},
            5,
        ),
    ],
)
def test_cpus_follow_the_affinity_and_the_strictest_quota(
    tmp_path: Path, groups: str, files: dict[str, str], cpus: int
) -> None:
    mounted = {f"sys/fs/cgroup/{name}": f"{text}\n" for name, text in files.items()}
    assert usable_cpus(write(tmp_path, {"proc/self/cgroup": groups, **mounted})) == cpus


@pytest.mark.usefixtures("large_host")
def test_a_system_without_affinity_has_all_cpus(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr(os, "sched_getaffinity")
    assert usable_cpus(tmp_path) == 64
