"""A pytest plugin that runs one share of the expensive test families: `--share COMMIT`.

A share has a quarter of the listed `slow` families, half of most other `slow` tests, and a few
`long` process tests. `--long` overrides it."""

from __future__ import annotations

import re
from argparse import ArgumentTypeError
from collections import Counter
from collections.abc import Iterable
from fnmatch import fnmatchcase
from zlib import crc32

import pytest

SHARES = 4
LONG_SHARES = 32

# Patterns of test ids, without parameters. The matching tests of a file take turns.
BY_TEST = (
    # Planted bugs, which test the checkers
    "tests/property/*_is_caught",
    "tests/property/*_catches_a_*",
    "tests/property/test_sim_catches.py::*",
    "tests/property/test_sim_stock.py::*",
    "tests/unit/chaos/test_broken.py::*",
    "tests/unit/storage/values/test_segment_faults.py::*",
    "tests/combination/test_coverage.py::*",
    "tests/combination/test_planted_bugs.py::*",
    "tests/planted/test_mistakes.py::*",
    "tests/adapters/support_desk/test_load_test.py::test_a_planted_bug_fails_the_run",
    # More seeds and variants of one check
    "tests/property/test_core_model.py::*",
    "tests/property/test_order_model.py::*",
    "tests/property/test_sim_hardened.py::*",
    "tests/property/test_sim_toy_domain.py::*",
    "tests/unit/chaos/test_sim_*",
    "tests/unit/core/test_explain_agrees.py::*",
    "tests/unit/core/test_workflow_values.py::*",
    "tests/unit/storage/wal/test_crash.py::*",
    # Variants that each start processes
    "tests/e2e/test_node_faults_config.py::*",
    "tests/e2e/test_node_faults_directory.py::*",
    "tests/e2e/test_node_faults_disk_full.py::*",
    "tests/integration/test_agentnode_keeper.py::*",
    "tests/integration/test_agentnode_processes.py::*",
    "tests/integration/test_agentnode_sdk.py::*",
    "tests/integration/test_lost_worker.py::*",
)
# Tests of development tools. Those of one file share a cluster, so whole files take turns.
BY_FILE = (
    "tests/e2e/test_chaos_machines.py",
    "tests/e2e/test_chaos_nemeses.py",
    "tests/e2e/test_chaos_netns.py",
    "tests/e2e/test_chaos_stock.py",
    "tests/e2e/test_cluster_script.py",
)
# The `long` tests in these folders start processes, and take turns too.
LONG_FOLDERS = tuple(
    f"tests/{name}/" for name in ("adapters", "compat", "deploy", "e2e", "integration", "security")
)
# Exceptions, which only `--long` runs
ON_REQUEST = (
    # Sweeps, load tests and benchmarks
    "tests/adapters/*/test_durability.py::*",
    "tests/adapters/*chat*::test_sweep_*",
    "tests/adapters/support_desk/test_desk.py::*",
    "tests/adapters/support_desk/test_load_test.py::*",
    "tests/compat/test_crowded_releases.py::*",
    "tests/compat/test_etcd_differences.py::*",
    "tests/compat/test_release_scenarios.py::*",
    "tests/compat/test_replay.py::*",
    "tests/compat/test_upgrade.py::*",
    "tests/deploy/test_prometheus.py::*",
    "tests/e2e/test_bench.py::*",
    "tests/e2e/test_tour.py::test_the_production_guide_*",
    "tests/e2e/test_chaos_run.py::test_every_nemesis_*",
    "tests/e2e/test_chaos_run.py::test_no_workflow_is_lost_*",
    "tests/e2e/test_dashboard_long_run.py::*",
    "tests/e2e/test_erase_files.py::test_a_thousand_runs_*",
    "tests/e2e/test_examples.py::test_customers_lose_nothing_*",
    "tests/e2e/test_kill_rounds.py::*",
    "tests/e2e/test_tour.py::test_the_readme_starts_a_cluster_*",
    "tests/integration/test_agentnode_keeper.py::test_24_handlers_*",
    "tests/integration/test_examples_under_faults.py::*",
    "tests/integration/test_lock_waiters.py::*",
    "tests/integration/test_lost_worker.py::test_only_poison_*",
    "tests/integration/test_metrics.py::*",
    "tests/integration/test_refund_tool.py::*",
    "tests/security/test_floods.py::*",
    "tests/security/test_fuzzing.py::*",
    "tests/unit/testing/test_debounce.py::test_a_thousand_*",
    "tests/unit/testing/test_receive_batch.py::test_a_thousand_*",
    "tests/unit/testing/test_webhooks.py::test_a_thousand_*",
    # These download packages or models, or need programs that CI does not install.
    "tests/adapters/support_desk/test_served.py::test_a_small_real_model_*",
    "tests/adapters/test_frameworks.py::*",
    "tests/deploy/test_install_commands.py::*",
    "tests/deploy/test_systemd_and_image.py::test_the_files_that_the_image_copies_*",
    "tests/e2e/test_traefik.py::*",
    "tests/integration/test_backup_seaweedfs.py::*",
)
# Compatibility with released programs and data is tested in every run.
_ALWAYS = re.compile(r"^tests/(compat|golden)/|test_released_|AtLevel\d")
# These are not halved, because almost any change can break them.
_UNHALVED = ("tests/architecture/", "tests/combination/", "tests/unit/docs/")


def share_of_commit(commit: str) -> int:
    """Return the share for a commit hash. An abbreviated hash gives the same one."""
    if not re.fullmatch(r"[0-9a-fA-F]+", commit):
        raise ArgumentTypeError(f"expected a commit hash, got {commit!r}")
    return int(commit[:2], 16) % LONG_SHARES


def assign_shares(test_ids: Iterable[str]) -> dict[str, int]:
    """Return the share of each rotating test. It depends only on the tests of the same file."""
    shares: dict[str, int] = {}
    seen: Counter[str] = Counter()
    for test_id in test_ids:
        file, function = test_id.partition("::")[0], test_id.partition("[")[0]
        if _ALWAYS.search(test_id):
            continue
        if file in BY_FILE:
            shares[test_id] = BY_FILE.index(file) % SHARES
        elif any(fnmatchcase(function, pattern) for pattern in BY_TEST):
            shares[test_id] = (crc32(file.encode()) + seen[file]) % SHARES
            seen[file] += 1
    return shares


def _is_in_other_half(test_id: str, chosen: int) -> bool:
    """Whole files take turns, so that their fixtures are built in only one half."""
    if _ALWAYS.search(test_id) or test_id.startswith(_UNHALVED):
        return False
    return crc32(test_id.partition("::")[0].encode()) % 2 != chosen % 2


def assign_long_shares(test_ids: Iterable[str]) -> dict[str, int]:
    """Return the share of each `long` test that has one."""
    shares: dict[str, int] = {}
    seen: Counter[str] = Counter()
    for test_id in test_ids:
        file, function = test_id.partition("::")[0], test_id.partition("[")[0]
        excluded = any(fnmatchcase(function, pattern) for pattern in ON_REQUEST)
        if file.startswith(LONG_FOLDERS) and not excluded:
            shares[test_id] = (crc32(file.encode()) + seen[file]) % LONG_SHARES
            seen[file] += 1
    return shares


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--share",
        type=share_of_commit,
        metavar="COMMIT",
        help="run the share of slow and long tests that a commit hash selects",
    )


def _chosen(config: pytest.Config) -> int | None:
    return None if config.getoption("--long") else config.getoption("--share")


@pytest.hookimpl(tryfirst=True)  # before -k and -m, which must not shift the turns
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    chosen = _chosen(config)
    if chosen is None:
        return
    slow = [
        item.nodeid
        for item in items
        if item.get_closest_marker("slow") and not item.get_closest_marker("long")
    ]
    shares = assign_shares(slow)
    others = {test_id for test_id, share in shares.items() if share != chosen % SHARES}
    others.update(one for one in slow if one not in shares and _is_in_other_half(one, chosen))
    long = [item.nodeid for item in items if item.get_closest_marker("long")]
    long_shares = assign_long_shares(long)
    others.update(test_id for test_id in long if long_shares.get(test_id) != chosen)
    config.hook.pytest_deselected(items=[item for item in items if item.nodeid in others])
    items[:] = [item for item in items if item.nodeid not in others]


def pytest_terminal_summary(
    terminalreporter: pytest.TerminalReporter, config: pytest.Config
) -> None:
    if (chosen := _chosen(config)) is not None:
        terminalreporter.line(f"ran a share of the slow and long tests: --share={chosen:02x}")
