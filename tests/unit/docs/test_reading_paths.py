"""Each page of the two paths in docs/README.md starts with an example that a test runs, and leads
to the next page."""

from __future__ import annotations

import ast
import itertools
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.pages import DOCS, Page

ROOT = DOCS.parent
PATHS = [
    re.findall(r"^- \[.+?\]\((.+?)\)", Page("README.md", heading).text, re.MULTILINE)
    for heading in ("The store", "Durable agents")
]
PAGES = [page for path in PATHS for page in path]

# For each page, the test under tests/ that runs its first example.
RUN_BY = {
    "local-cluster": "e2e/test_store_guides.py::test_a_key_survives_the_leader",
    "grpc": "e2e/test_grpc_guide.py::test_the_snippets_print_what_their_comments_say",
    "cli": "e2e/test_store_guides.py::test_the_queries_of_the_command_line_guide",
    "chaos": "e2e/test_chaos_guide.py::test_the_first_run_passes",
    "client": "integration/test_docs_manual.py::test_the_programs_of_a_guide",
    "coordination": "integration/test_docs_manual.py::test_the_programs_of_a_guide",
    "tutorial": "unit/docs/test_task_guides.py::test_the_test_of_the_tutorial",
    "concepts": "e2e/test_tour.py::test_the_script_of_the_concepts_prints_what_the_page_shows",
    "agents": "unit/docs/test_task_guides.py::test_tasks",
    "steps": "unit/docs/test_task_guides.py::test_an_approved_draft_survives_the_wait",
    "waits": "unit/docs/test_task_guides.py::test_waits",
    "children": "unit/testing/test_child_calls.py::test_the_examples_of_the_guide_work",
    "costs": "adapters/model_clients/test_rate_limits.py::test_the_guide_to_costs",
    "testing": "unit/docs/test_testing.py::test_the_tests_of_the_page_pass",
    "service": "unit/docs/test_service_guide.py::test_the_tests_of_the_page_pass",
    "deploying": "e2e/test_tour.py::test_the_first_deploy_stores_a_release",
    "production": "unit/docs/test_production_guide.py::test_a_budget_delays_only_its_own_tenant",
}

MAX_WORDS_BEFORE_CODE = 100
CODE = re.compile(r"^```(bash|python)\n(.*?)^```$", re.DOTALL | re.MULTILINE)
# Lines that only install coord or provide a cluster. A test may replace them with a fixture.
SETUP = re.compile(r"(scripts/cluster up|source|export|mkdir|python3 -m venv|pip install)\b")
PLANTED = "planted_fault"


def opening_faults(text: str) -> list[str]:
    code = CODE.search(text)
    if code is None:
        return ["it has no code"]
    words = len(text[: code.start()].split())
    return [f"{words} words precede its code"] if words > MAX_WORDS_BEFORE_CODE else []


def last_link(text: str) -> str | None:
    return [None, *re.findall(r"\]\((\S+?)\)", CODE.sub("", text))][-1]


def with_a_broken_example(text: str) -> str:
    """Add an undefined name, which fails in bash and in Python, to the first block that is more
    than setup. It follows the comment that names the block's file."""
    example = next(
        one for one in CODE.finditer(text) if not all(map(SETUP.match, one[2].splitlines()))
    )
    at = example.start(2) + len(re.match(r"(#.*\n)*", example[2])[0])
    fault = f"{PLANTED} || exit" if example[1] == "bash" else PLANTED
    return f"{text[:at]}{fault}\n{text[at:]}"


def run_with_a_broken_example(page: str, test: str, folder: Path) -> tuple[int, str]:
    """Run a test on a copy of the manual, and return pytest's exit code and output."""
    docs = shutil.copytree(DOCS, folder / "docs")
    (docs / page).write_text(with_a_broken_example(Page(page).text), "utf-8")
    options = ["-n0", "-x", "-q", "--long", "-pno:cacheprovider", f"--basetemp={folder / 'run'}"]
    ended = subprocess.run(
        [sys.executable, "-m", "pytest", *options, f"tests/{test}"],
        cwd=ROOT,
        env=os.environ | {"TEST_DOCS": str(docs)},
        capture_output=True,
        text=True,
        check=False,
    )
    return ended.returncode, ended.stdout + ended.stderr


@pytest.mark.parametrize("page", PAGES)
def test_a_page_starts_with_code(page: str) -> None:
    assert opening_faults(Page(page).text) == []


@pytest.mark.parametrize(
    ("page", "following"), [pair for path in PATHS for pair in itertools.pairwise(path)]
)
def test_a_page_leads_to_the_next(page: str, following: str) -> None:
    assert f"guides/{last_link(Page(page).text)}" == following


def test_the_navigation_starts_with_both_paths() -> None:
    listed = re.findall(
        r"guides/\S+", (ROOT / "mkdocs.yml").read_text("utf-8").partition("\nnav:")[2]
    )
    assert listed[: len(PAGES)] == PAGES


@pytest.mark.parametrize("page", PAGES)
def test_a_page_has_a_test(page: str) -> None:
    file, _, name = RUN_BY[Path(page).stem].partition("::")
    source = (ROOT / "tests" / file).read_text("utf-8")
    assert f'"{page}"' in source
    assert name in {getattr(one, "name", "") for one in ast.parse(source).body}


@pytest.mark.long
@pytest.mark.parametrize("page", PAGES)
def test_the_test_of_a_page_fails_if_its_first_example_does(page: str, tmp_path: Path) -> None:
    code, output = run_with_a_broken_example(page, RUN_BY[Path(page).stem], tmp_path)
    if code == pytest.ExitCode.OK and "SKIPPED" in output:
        pytest.skip(f"the page's test was skipped: {output}")
    assert code == pytest.ExitCode.TESTS_FAILED, output
    assert PLANTED in output


@pytest.mark.long
def test_a_test_of_another_section_does_not_count(tmp_path: Path) -> None:
    test = "unit/docs/test_task_guides.py::test_any_language"
    code, output = run_with_a_broken_example("guides/http.md", test, tmp_path)
    assert code == pytest.ExitCode.OK, output


def test_planted_faults_of_a_page_are_found() -> None:
    setup, example = "```bash\nscripts/cluster up\n```\n", "```python\n# a.py\nrun()\n```\n"
    assert opening_faults(f"# Title\n{setup}") == []
    assert opening_faults("# Title\n```text\na diagram\n```\n") == ["it has no code"]
    assert opening_faults(f"{'word ' * 101}\n{example}") == ["101 words precede its code"]
    assert last_link("Next: [B](b.md). See also [C](c.md).") == "c.md"
    broken = example.replace("run()", f"{PLANTED}\nrun()")
    assert with_a_broken_example(setup + example + example) == setup + broken + example
