"""The guides and examples of the last release pass that release's tests on this build, or fail
with an error that names the upgrade step."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path
from xml.etree import ElementTree

import pytest

from tests.compat.snippet_tests import snippet_tests
from tests.support.old_build import LAST_COMMIT, ROOT, why_missing

pytestmark = [pytest.mark.long, pytest.mark.timeout(1_800)]

RELEASED = ("README.md", "deploy", "docs", "examples", "mkdocs.yml", "pyproject.toml", "tests")
# The release's versions of these import private names that have been moved or deleted.
REPLACED = (
    "tests/e2e/test_grpc_guide.py",
    "tests/support/client_samples.py",
    "tests/support/fake_journal.py",
    "tests/support/grpc_stubs.py",
    "tests/support/parking.py",
    "tests/support/strict.py",
    "tests/unit/agentnode/test_nondeterminism.py",  # it still scans the release's manual
    # These start nodes without a command of the manual, and so need the permission to found.
    "tests/support/backups.py",
    "tests/support/disk_nodes.py",
    "tests/support/secure_nodes.py",
    # This has taken the upgrade step for a missing budget, whose error only its tasks would get.
    "examples/support/model.py",
)
TESTS = {
    "guides": [
        "tests/unit/docs",
        # These compare the pages with the source tree, and run no snippets.
        "--ignore=tests/unit/docs/test_duration_rules.py",
        "--ignore=tests/unit/docs/test_generated_pages.py",
        "--ignore=tests/unit/docs/test_links.py",
        "--deselect=tests/unit/docs/test_stored_data.py::test_every_table_is_listed_or_expires",
        "--deselect=tests/unit/docs/test_stored_data.py"
        "::test_the_page_has_every_warning_with_its_limit",
        # This expects an edit to park a run, which is now pinned: a break that the changelog lists.
        "--deselect=tests/unit/docs/test_replay_guide.py"
        "::test_an_edited_prompt_is_shown_and_predicted",
        # This expects a dead task's key to expire after an hour, a break that the changelog lists.
        "--deselect=tests/unit/docs/test_migrating_guide.py"
        "::test_three_attempts_keep_finished_steps_and_an_id_lasts_an_hour",
        "tests/e2e/test_tour.py",
        "tests/integration/test_docs_examples.py",
        "tests/integration/test_docs_manual.py",
        "tests/integration/test_docs_security.py",
        "tests/integration/test_recovery_page.py",
    ],
    "examples": [
        "tests/unit/agentnode/test_examples.py",
        "tests/unit/workflow/test_examples.py",
        "tests/integration/test_examples.py",
        "tests/integration/test_fixer_example.py",
        "tests/integration/test_multi_cluster_example.py",
    ],
}
# Other tests that run a page's snippets or an example are found in these folders. The release's
# tests of deploy/ are left out, because they would only test the release's own files.
FOLDERS = ("adapters", "e2e", "integration", "security", "typescript", "unit", "web")
LEFT_OUT = (
    # This runs no snippet. It compares a page with the doctor's checks, to which a release may add.
    "tests/unit/cli/test_doctor.py::test_every_check_is_tested_and_documented",
    # This expects the history of a simulator's seed, which may change.
    "tests/e2e/test_chaos_guide.py::test_a_seed_is_replayed_and_shrunk",
    # These need the budget that is now optional in the replaced file of the support example.
    "tests/adapters/support_desk/test_bad_day.py::test_the_check_catches_a_planted_fault",
    "tests/adapters/support_desk/test_desk.py::test_a_tenant_waits_at_its_hard_budget",
    # Its task fails with the upgrade step for a missing budget, but it sees only a dead task.
    "tests/adapters/model_clients/test_ported_agents.py"
    "::test_the_guide_keeps_the_history_and_the_state_of_tools",
)
UPGRADE_STEPS = (  # parts of the errors for:
    "Remove the argument, and",  # `strict=False` and `on_change="rerun"`
    "must name its stored data",
    "remove it from budget=",  # a model request without its budget
    "Read `stdout_excerpt`",  # output in which a secret was masked
    "pass its ID as --request",  # a decision on an approval that was requested more than once
    "to omit failed items",  # the results of a map that has tolerated a failure
)


@pytest.fixture(scope="module")
def tree(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The release's manual, examples and tests, with links to the rest of this checkout."""
    if why := why_missing(LAST_COMMIT):
        pytest.skip(why)
    folder = tmp_path_factory.mktemp("docs")
    archive = subprocess.check_output(["git", "archive", LAST_COMMIT, *RELEASED], cwd=ROOT)
    subprocess.run(["tar", "-x"], input=archive, cwd=folder, check=True)
    for name in REPLACED:
        shutil.copy(ROOT / name, folder / name)
    for path in ROOT.iterdir():
        if path.name not in (*RELEASED, ".git"):
            (folder / path.name).symlink_to(path)
    return folder


@pytest.mark.parametrize("part", TESTS)
def test_the_tests_of_the_release_pass(tree: Path, part: str) -> None:
    run(tree, TESTS[part])


@pytest.mark.parametrize("folder", FOLDERS)
def test_its_other_tests_of_snippets_and_examples_pass(tree: Path, folder: str) -> None:
    listed = (*LEFT_OUT, *[one for part in TESTS.values() for one in part])
    found = [one for one in snippet_tests(tree, f"tests/{folder}") if not one.startswith(listed)]
    assert found
    # pytest would run nothing if it were given the ID of a test whose file fails to import.
    places = [one.split("::") for one in found]
    selection = " or ".join(f"({Path(file).name} and {name})" for file, name in places)
    run(tree, [*dict.fromkeys(file for file, _ in places), "-k", selection])


def run(tree: Path, tests: list[str]) -> None:
    options = ["-q", "--tb=short", "--show-capture=no", "-pno:cacheprovider", "-mnot long"]
    report = tree / "report.xml"
    options += [f"--junitxml={report}", "--continue-on-collection-errors"]
    # Today's libraries run the tests, so today's list of their warnings applies.
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["tool"]["pytest"]
    options += [f"-W{one}" for one in settings["ini_options"]["filterwarnings"]]
    ended = subprocess.run(
        [sys.executable, "-m", "pytest", *options, *tests],
        cwd=tree,
        env=os.environ | {"PYTHONPATH": str(tree)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert ended.returncode in (0, 1), ended.stdout[-8_000:] + ended.stderr[-2_000:]
    cases = list(ElementTree.parse(report).iter("testcase"))
    failed = {
        f"{case.get('classname')}::{case.get('name')}": problem.text or ""
        for case in cases
        for problem in (*case.iter("failure"), *case.iter("error"))
    }
    assert len(failed) < len(cases) / 2, ended.stdout[-8_000:]
    unexplained = [
        f"{name}\n{text[-2_000:]}"
        for name, text in failed.items()
        if not any(one in text for one in UPGRADE_STEPS)
    ]
    assert not unexplained, "\n\n".join(unexplained)
