"""`scripts/check` selects the tests that a change can break."""

import pytest

from scripts.lib.mutate.mutants import MUTANTS
from tests.support.suite.dependencies import affected, all_test_files

pytestmark = pytest.mark.slow


def test_the_bug_of_every_mutant_selects_the_tests_that_catch_it():
    selected = {path: affected([path]) for path in {one.path for one in MUTANTS}}
    missed = {
        (one.path, file)
        for one in MUTANTS
        for test in one.tests
        if (file := test.partition("::")[0]) not in selected[one.path]
    }
    assert missed == set()


@pytest.mark.parametrize(
    ("changed", "selected", "left_out"),
    [
        (
            "coord/replication/raft/new.py",
            "property/test_sim_catches.py",
            "unit/core/test_topics.py",
        ),
        ("coord/web/static/new.css", "web/test_server.py", "scenario/test_raft_scenarios.py"),
        ("agentnode/cli.py", "unit/agentnode/test_steps.py", "unit/core/test_topics.py"),
        ("docs/guides/new.md", "unit/docs/test_links.py", "unit/core/test_topics.py"),
        ("tests/scenario/raft/new.txt", "scenario/test_raft_scenarios.py", "e2e/test_tour.py"),
        (
            "tests/support/core_machine.py",
            "unit/core/test_topics.py",
            "unit/storage/wal/test_vote.py",
        ),
        ("tests/e2e/conftest.py", "e2e/test_membership.py", "unit/core/test_topics.py"),
        ("CONTRIBUTING.md", "unit/docs/test_links.py", "unit/core/test_topics.py"),
        ("tests/e2e/test_tour.py", "unit/scripts/test_mutate.py", "e2e/test_membership.py"),
        (".ci/run", "unit/scripts/test_ci_script.py", "unit/core/test_topics.py"),
    ],
)
def test_a_change_selects_what_depends_on_it(changed, selected, left_out):
    files = affected([changed])
    assert {f"tests/{selected}", "tests/architecture/test_import_arrows.py"} <= files
    assert f"tests/{left_out}" in all_test_files() - files


@pytest.mark.parametrize("changed", ["pyproject.toml", "tests/conftest.py", "unknown/file"])
def test_settings_and_unknown_files_select_everything(changed):
    assert affected([changed]) == all_test_files()


def test_the_protos_select_the_tests_of_both_clients():
    files = affected(["proto/coord/v1/new.proto"])
    assert {"tests/unit/client/test_patience.py", "tests/typescript/test_worker.py"} <= files
