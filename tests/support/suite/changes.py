"""`--changed` runs only the test files that a branch's changes can break, and says what it has left
out. A test file that has itself changed runs with its `slow` tests."""

from __future__ import annotations

import subprocess
from collections import Counter
from pathlib import Path

import pytest

from tests.support.suite import ROOT

_MAIN = ("origin/main", "main")  # the first that exists


def _git(root: Path, *arguments: str) -> list[str]:
    command = ["git", "-C", root, *arguments]
    output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    return [one for one in output.rstrip("\n").split("\0") if one]


def changed_since(base: str, root: Path = ROOT) -> tuple[str, list[str]] | None:
    """Return the revision that was compared with, and the paths that this branch has changed since
    it left that revision, whether committed or not. An empty `base` means the main branch, and
    gives None if there is none, as in an unpacked archive."""
    for revision in [base] if base else _MAIN:
        try:
            (fork,) = _git(root, "merge-base", "--", revision, "HEAD")
        except OSError, subprocess.CalledProcessError:
            continue
        tracked = _git(root, "diff", "--name-only", "--no-renames", "-z", fork, "--")
        return revision, tracked + _git(root, "ls-files", "--others", "--exclude-standard", "-z")
    if not base:
        return None
    raise pytest.UsageError(
        f"git cannot compare this tree with {base}. "
        "Name a revision with --changed=REVISION, and put any paths before that option."
    )


def _folders(paths: set[str]) -> Counter[str]:
    depths = ((Path(one).parts[:-1], 3 if one.startswith("tests/unit/") else 2) for one in paths)
    return Counter("/".join(parts[1:depth]) for parts, depth in depths)


def _report(revision: str, changed: list[str], files: set[str], *, with_slow: bool) -> list[str]:
    from tests.support.suite.dependencies import affects_everything, all_test_files
    from tests.support.suite.durations import recorded

    everything = all_test_files()
    lines = [
        f"Files changed since {revision}: {len(changed)}. "
        f"Test files that depend on them: {len(files)} of {len(everything)}."
    ]
    if cause := next(filter(affects_everything, changed), None):
        lines.append(f"Any test may depend on {cause!r}.")
    if rest := _folders(everything - files):
        totals = _folders(everything)
        listed = (
            name if count == totals[name] else f"{name} ({count} of {totals[name]} files)"
            for name, count in sorted(rest.items())
        )
        lines.append(f"Left out as unaffected: {', '.join(listed)}.")
    if not with_slow:
        costs = (cost for name, cost in recorded().items() if name in files - set(changed))
        slow_s = sum(cost.cpu_s - cost.quick_cpu_s for cost in costs)
        lines.append(
            f"Left out as slow: {slow_s:.0f} s of CPU time in the affected files. "
            "Add --all to run those tests."
        )
    return lines


class Changes:
    def __init__(self, files: list[str], edited: list[str], report: list[str]) -> None:
        self._files, self._edited, self._report = files, edited, report
        self._paths = {one for name in files for one in (ROOT / name, *(ROOT / name).parents)}
        self.edited = {ROOT / name for name in edited}

    @pytest.hookimpl(optionalhook=True)
    def pytest_configure_node(self, node):
        node.workerinput["changes"] = [self._files, self._edited, []]

    def pytest_ignore_collect(self, collection_path):
        return collection_path not in self._paths or None

    def pytest_terminal_summary(self, terminalreporter):
        for line in self._report:
            terminalreporter.line(line)


def _select(base: str, *, with_slow: bool) -> Changes:
    from tests.support.suite.dependencies import affected, all_test_files

    if (found := changed_since(base)) is None:
        report = ["git found no main branch to compare with, so every test file was selected."]
        return Changes(sorted(all_test_files()), [], report)
    revision, changed = found
    files = affected(changed)
    report = _report(revision, changed, files, with_slow=with_slow)
    return Changes(sorted(files), sorted(files.intersection(changed)), report)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--changed",
        nargs="?",
        const="",
        metavar="REVISION",
        help="run only the tests that depend on changes since REVISION (origin/main, or main)",
    )


def pytest_configure(config: pytest.Config) -> None:
    if config.option.changed is None:
        return
    if hasattr(config, "workerinput"):
        changes = Changes(*config.workerinput["changes"])
    else:
        changes = _select(config.option.changed, with_slow=config.option.all)
    config.pluginmanager.register(changes, "changes")
