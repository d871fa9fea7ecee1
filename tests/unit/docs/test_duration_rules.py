"""Every public duration accepts a `timedelta`, and every example of one shows its unit.

mypy checks that a function converts what its annotation admits, and
`tests/integration/test_client_paths.py` calls the client's methods with `timedelta` values."""

from __future__ import annotations

import ast
import inspect
import re
import textwrap
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import is_typeddict

import pytest

from tests.compat import api_tool

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[3]
MODULES = (
    *("agentnode", "coord.client", "coord.client.sync", "coord.localcluster", "coord.testing"),
    "coord.workflow.builder",
)
WITH_UNIT = re.compile(r"(?!.*unix)\w+_(ms|s)|ms|seconds")
WITHOUT_UNIT = re.compile("timeout|deadline|debounce|delay|duration|interval|period|ttl")
# The client returns these classes, and programs do not construct them.
RESULTS = re.compile(
    r"\w+(Info|Status|Stats|Lease)|(Claimed|Ending)?Task|(Topic|Subscription)Settings|ActivityPoint"
    "|Blocker|Delivery|Handover|ItemResult|LimitKey|LockGrant|LockHolder|Manifest|NodeDiagnosis"
    "|Schedule|TaskExplanation|Watch|WorkerLoad|Cost|ModelCall|Quota"
)
# Their fields are read as integers. tests/unit/agentnode/sdk/test_durations.py covers them.
CONVERTING = {"TaskSpec", "WorkerConfig"}
# Measurements that the SDK stores in the journal.
MEASURED = {"JournalEntry", "JournalWrite"}


@cache
def signatures() -> dict[str, dict[str, str]]:
    """Return the annotations of the parameters of each public callable, in order."""
    found = {}
    for name, entry in api_tool.python_api(MODULES).items():
        value = api_tool.find(name)
        if is_typeddict(value):
            found[name] = {key: str(kind) for key, kind in value.__annotations__.items()}
        elif "parameters" in entry:
            with suppress(ValueError):  # an exception with the built-in constructor
                given = inspect.signature(value).parameters.values()
                found[name] = {one.name: str(one.annotation) for one in given if one.name != "self"}
    return found


def is_duration(name: str) -> bool:
    return bool(WITH_UNIT.fullmatch(name) or WITHOUT_UNIT.fullmatch(name))


def admits_timedelta(annotation: str) -> bool:
    """The fields of `Debounce` are checked with that class."""
    return any(kind in annotation for kind in ("Duration", "timedelta", "Debounce"))


def numbers_only(parameters: dict[str, str]) -> list[str]:
    return [
        key for key, kind in parameters.items() if is_duration(key) and not admits_timedelta(kind)
    ]


def test_every_public_duration_accepts_a_timedelta() -> None:
    found = {name.partition(":")[2] for name, one in signatures().items() if numbers_only(one)}
    assert {name for name in found if not RESULTS.fullmatch(name)} == CONVERTING | MEASURED


def test_the_durations_of_integrations_accept_a_timedelta() -> None:
    """This reads the source, because the frameworks are optional and slow to import."""
    found = set()
    for path in (ROOT / "coord/integrations").rglob("*.py"):
        for node in ast.walk(ast.parse(path.read_bytes())):
            is_function = isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
            if is_function and not re.match("_[a-z]", node.name):
                given = {one.arg: ast.dump(one) for one in node.args.args + node.args.kwonlyargs}
                found |= {f"{path.stem}.{node.name}({one})" for one in numbers_only(given)}
    assert found == {
        "durability.durable_sleep(seconds)",  # Pydantic AI calls it
        "store.__init__(ttl)",  # LangGraph's TTLConfig
        "tools.wait(wait_ms)",  # JSON from a model
        *(f"worker.{tool}(wait_ms)" for tool in ("claim", "lock", "receive")),  # likewise
        "worker.release(delay_ms)",
        "errors.bounded_delay_ms(delay_ms)",  # from an HTTP header
    }


@cache
def positions() -> dict[str, set[int]]:
    """Return the positions at which the callables of each name take a duration."""
    found = defaultdict(set)
    for name, parameters in signatures().items():
        for at, annotation in enumerate(parameters.values()):
            if admits_timedelta(annotation):
                found[re.split("[:.]", name)[-1]].add(at)
    return dict(found)


def without_unit(source: str) -> Iterator[str]:
    """Yield the calls of our API that pass a duration as a bare number."""
    try:
        tree = ast.parse(textwrap.dedent(source))
    except SyntaxError:  # a fragment
        calls = re.findall(r"\w[\w.]*\((?:[^()]|\([^()]*\))*\)", source)
        yield from (found for one in calls if one != source for found in without_unit(one))
        return
    for call in ast.walk(tree):
        if not isinstance(call, ast.Call):
            continue
        owner, _, name = ast.unparse(call.func).rpartition(".")
        if owner in {"asyncio", "time", "subprocess"} or name in {"OpenAI", "AsyncOpenAI"}:
            continue
        values = [one for at, one in enumerate(call.args) if at in positions().get(name, ())]
        values += [one.value for one in call.keywords if WITHOUT_UNIT.fullmatch(one.arg or "")]
        if any(re.fullmatch(r"(?!0$)\d[\d.*/+ ]*", ast.unparse(one)) for one in values):
            yield ast.unparse(call)


def test_docs_and_examples_show_the_unit_of_every_duration() -> None:
    programs = [*ROOT.glob("examples/**/*.py"), *ROOT.glob("coord/cli/**/*.py.template")]
    sources = [(path, path.read_text()) for path in programs]
    for path in ROOT / "README.md", *ROOT.glob("docs/**/*.md"), *ROOT.glob("examples/**/*.md"):
        found = re.findall(r"```python\n(.*?)```|`([^`\n]+)`", path.read_text(), re.S)
        sources += [(path, block or span) for block, span in found if "(" in block + span]
    assert not [f"{path.name}: {call}" for path, text in sources for call in without_unit(text)]


@pytest.mark.parametrize(
    ("bare", "clear"),
    [
        ("await ctx.sleep(5 * 60)", "await ctx.sleep(minutes(5))"),
        ("cluster.advance(0.5)", "cluster.advance(seconds=0.5)"),
        ("@agent.workflow(deadline=5)", "@agent.workflow(deadline=hours(5))"),
        (".after(delay(3))", ".after(delay(days(3)))"),
        ("Rate(5, 1_000)", "Rate(5, period_ms=1_000)"),
    ],
)
def test_a_missing_unit_is_caught(bare: str, clear: str) -> None:
    assert list(without_unit(bare))
    assert not list(without_unit(clear))
