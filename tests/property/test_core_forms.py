"""The compiled core does exactly what the core in Python does.

An optimized build takes minutes, so these are long tests; a tree that was set up with
`scripts/setup --compiled` runs the whole suite on the compiled core anyway."""

from __future__ import annotations

import ast
import json
import os
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

from coord.core.base.build import COMPILED

ROOT = Path(__file__).resolve().parents[2]
CORE = ROOT / "coord" / "core"
COPIED = ("coord", "agentnode", "chaos", "tests", "pyproject.toml", "setup.py")
BUILD_TIMEOUT_S = 900
# They take all items anyway, or mypyc turns them into loops that end early.
CONSUMERS = {"all", "any", "next", "sum", "min", "max", "sorted", "tuple", "frozenset", "dict"}
CONSUMERS |= {"join", "extend", "update", "fromkeys", "Counter"}
SEEDS = "0:6"


@pytest.mark.skipif(not COMPILED, reason="the core is not compiled here")
def test_what_is_compiled_is_what_is_written() -> None:
    for source in CORE.glob("*.py"):
        if source.name != "__init__.py":
            (built,) = CORE.glob(f"{source.stem}.*.so")
            assert built.stat().st_mtime >= source.stat().st_mtime, (
                f"{source.name} is newer than its compiled form: run scripts/setup"
            )


def lazy_expressions(source: str) -> list[int]:
    """Return the lines of generator expressions that are not used up where they stand."""
    nodes = list(ast.walk(ast.parse(source)))
    used_up = {
        argument
        for node in nodes
        if isinstance(node, ast.Call) and ast.unparse(node.func).rpartition(".")[2] in CONSUMERS
        for argument in node.args
    }
    used_up |= {node.value for node in nodes if isinstance(node, ast.Starred)}
    return [one.lineno for one in nodes if isinstance(one, ast.GeneratorExp) and one not in used_up]


def test_the_core_does_not_count_on_lazy_expressions() -> None:
    """mypyc makes a list of each. That takes long for a large table, and all memory for `count`."""
    assert lazy_expressions("sum(n for n in ns)\nislice((n for n in count()), 3)") == [2]
    found = [
        f"{path.relative_to(ROOT)}:{line}"
        for path in CORE.rglob("*.py")
        for line in lazy_expressions(path.read_text(encoding="utf-8"))
    ]
    assert not found, "use a generator function, `filter` or `map`"


def retyped_errors(source):
    """Return the lines where a function reuses an `except` variable for another type."""
    lines = []
    for function in ast.walk(ast.parse(source)):
        types = {}
        for node in ast.walk(function) if isinstance(function, ast.FunctionDef) else ():
            if isinstance(node, ast.ExceptHandler) and node.name:
                caught = ast.unparse(node.type)
                if types.setdefault(node.name, caught) != caught:
                    lines.append(node.lineno)
    return lines


def test_each_exception_variable_has_one_type():
    """mypyc gives the variable its first type, and raises TypeError in the other handler."""
    assert retyped_errors("def f():\n try: 1\n except A as e: 2\n except B as e: 3") == [4]
    found = [
        f"{path.relative_to(ROOT)}:{line}"
        for path in CORE.rglob("*.py")
        if (source := path.read_text(encoding="utf-8")).count("except ") > 1
        for line in retyped_errors(source)
    ]
    assert not found, "give the variables different names"


def late_conversions(source):
    """Return the lines where a row decoder converts a field of a record that it has built."""
    return [
        node.lineno
        for function in ast.walk(ast.parse(source))
        if isinstance(function, ast.FunctionDef) and "GivenRow" in ast.unparse(function.args)
        for node in ast.walk(function)
        if isinstance(node, ast.Assign) and isinstance(node.targets[0], ast.Attribute)
        if ast.unparse(node.targets[0]) in map(ast.unparse, ast.walk(node.value))
    ]


def test_decoders_convert_fields_before_they_build_a_record():
    """A compiled record rejects a snapshot's list where it expects a tuple."""
    assert late_conversions("def f(row: GivenRow):\n a = A(*row)\n a.b = tuple(a.b)") == [3]
    assert not [
        f"{path.relative_to(ROOT)}:{line}"
        for path in CORE.rglob("*.py")
        if "GivenRow" in (source := path.read_text(encoding="utf-8"))
        for line in late_conversions(source)
    ]


def run(tree: Path, *argv: str) -> str:
    done = subprocess.run(
        [sys.executable, *argv],
        cwd=tree,
        env={**os.environ, "PYTHONPATH": str(tree), "COORD_COMPILE": "1"},
        capture_output=True,
        text=True,
        check=False,
        timeout=BUILD_TIMEOUT_S,
    )
    assert done.returncode == 0, done.stdout[-4_000:] + done.stderr[-4_000:]
    return done.stdout


def is_compiled(tree: Path) -> bool:
    told = run(tree, "-c", "from coord.core.base.build import COMPILED; print(COMPILED)")
    return told.strip() == "True"


@pytest.fixture(scope="module")
def pure(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return copied(tmp_path_factory.mktemp("pure"))


@pytest.fixture(scope="module")
def compiled(tmp_path_factory: pytest.TempPathFactory) -> Path:
    compiler = (sysconfig.get_config_var("CC") or "cc").split()[0]
    if shutil.which(compiler) is None:
        pytest.skip(f"there is no C compiler ({compiler})")
    if not (Path(sysconfig.get_path("include")) / "Python.h").exists():
        pytest.skip("the headers of Python are not installed")
    tree = copied(tmp_path_factory.mktemp("compiled"))
    run(tree, "setup.py", "build_ext", "--inplace")
    return tree


def copied(tree: Path) -> Path:
    ignored = shutil.ignore_patterns("*.so", "__pycache__", "node_modules")
    for name in COPIED:
        source = ROOT / name
        if source.is_dir():
            shutil.copytree(source, tree / name, ignore=ignored)
        else:
            shutil.copy(source, tree / name)
    return tree


@pytest.mark.long
@pytest.mark.timeout(2 * BUILD_TIMEOUT_S)
def test_same_histories_in_the_simulator(pure: Path, compiled: Path, tmp_path: Path) -> None:
    assert (is_compiled(pure), is_compiled(compiled)) == (False, True)
    digests, histories = [], []
    for number, tree in enumerate((pure, compiled)):
        account, history = tmp_path / f"{number}.json", tmp_path / f"{number}.jsonl"
        run(tree, "-m", "chaos", "sim", "--seeds", SEEDS, "--json", str(account))
        run(tree, "-m", "chaos", "sim", "--seeds", "1:2", "--history", str(history))
        digests.append(json.loads(account.read_bytes())["history_sha256"])
        histories.append(history.read_bytes())
    assert len(histories[0]) > 10_000
    assert histories[0] == histories[1]
    assert digests[0] == digests[1]


@pytest.mark.long
@pytest.mark.timeout(2 * BUILD_TIMEOUT_S)
def test_same_bytes_and_scenarios(compiled: Path) -> None:
    run(compiled, "-m", "pytest", "-q", "tests/golden", "tests/scenario")
