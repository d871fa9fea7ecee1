"""Options of the whole suite."""

from __future__ import annotations

import gc
import os
import random
import sys
from collections.abc import AsyncIterator, Generator, Iterator
from contextlib import nullcontext

import pytest
import structlog
from hypothesis import Phase, settings

from coord.common.terminal.interrupts import take_interrupts
from coord.node.runtime.gc import building
from tests.compat.in_flight_names import name_stored_data

pytest.register_assert_rewrite("tests.support")  # asserts there say what they compared, too
for variable in ("COORD_TOKEN", "COORD_CREDENTIALS", "COORD_NAMESPACE", "COORD_DIR"):
    os.environ.pop(variable, None)  # of whoever runs the tests
os.environ.pop("COORD_RELEASE_KEY", None)
# Every node and worker would read the metadata of all installed packages, in search of plugins.
os.environ["PYDANTIC_DISABLE_PLUGINS"] = "__all__"
gc.set_threshold(20_000)  # the default of 700 costs the suite several percent of its time
take_interrupts()  # also when the suite is a background job; its children inherit it
name_stored_data()

_PROCESS_STATE = (
    ("coord.security.credentials", "_inherited"),
    ("agentnode.base.identity", "_taken"),
)
# By default structlog renders tracebacks with rich, which takes about 0.2 s each.
_LOGGING = structlog.get_config()
_LOGGING["processors"] = [
    *_LOGGING["processors"][:-1],
    structlog.dev.ConsoleRenderer(colors=False, exception_formatter=structlog.dev.plain_traceback),
]
structlog.configure(**_LOGGING)


def pytest_addoption(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    for name in ("resume", "skips", "selection", "changes", "groups", "durations"):
        pluginmanager.import_plugin(f"tests.support.suite.{name}")
    parser.addoption(
        "--rewrite",
        action="store_true",
        help="write what happened into the scenario files; read the diff before committing it",
    )
    parser.addoption(
        "--reference-bytes",
        type=int,
        default=0,
        help="keep values of this size or more on disk, in the machines and nodes of this process",
    )
    parser.addoption(
        "--stall-ms",
        type=int,
        default=0,
        help="freeze the tests for so long again and again, to find those with too little slack",
    )


@pytest.fixture(scope="session", autouse=True)
def session_options(
    pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[None]:
    """One fixture for all of them, because pytest looks up each autouse fixture for every test."""
    from tests.support.references import hold_by_reference  # once their asserts are registered
    from tests.support.stalls import stalled

    # A run in groups fixes the order of sets in this process. Nodes and workers need different hash
    # seeds, or no test would notice that replicas or replays depend on that order.
    if not os.environ.get("TEST_MUTANT"):
        os.environ["PYTHONHASHSEED"] = "random"
    # Workers keep a release key there.
    os.environ["XDG_CONFIG_HOME"] = str(tmp_path_factory.mktemp("config"))
    stall_ms = pytestconfig.getoption("--stall-ms")
    min_bytes = pytestconfig.getoption("--reference-bytes")
    with (
        stalled(stall_ms) if stall_ms else nullcontext(),
        hold_by_reference(min_bytes) if min_bytes else nullcontext(),
    ):
        yield


@pytest.fixture
def named_program(monkeypatch: pytest.MonkeyPatch) -> None:
    """The program's name identifies an application, and a process of pytest-xdist has none."""
    monkeypatch.setattr("__main__.__file__", "app.py", raising=False)


@pytest.fixture(autouse=True)
def process_as_it_was() -> Iterator[None]:
    """Undo what commands do to their process when a test runs them in this one. The order of the
    tests differs from run to run."""
    before = dict(os.environ)
    yield
    structlog.configure(**_LOGGING)
    for module, name in _PROCESS_STATE:
        if module in sys.modules:  # importing it would cost every run a second
            getattr(sys.modules[module], name).clear()
    # Only what differs is touched, because threads of gRPC may read the environment meanwhile.
    for name in os.environ.keys() - before.keys():
        del os.environ[name]
    os.environ.update(before.items() - os.environ.items())


@pytest.fixture
async def virtual_time() -> AsyncIterator[None]:
    """See `tests.support.virtual_time`."""
    from tests.support.virtual_time import virtual_clock

    with virtual_clock():
        yield


def pytest_configure(config: pytest.Config) -> None:
    """Let property tests draw the same examples each time, so that a failure says something about
    the change at hand. The long forms search for new ones."""
    # For a mutant, any failing example will do, and shrinking it can take minutes.
    phases = [Phase.explicit, Phase.generate] if os.environ.get("TEST_MUTANT") else list(Phase)
    settings.register_profile(
        "suite", derandomize=not config.getoption("--long"), deadline=None, phases=phases
    )
    settings.load_profile("suite")


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Keep the garbage collector away from modules and test items, which live until the end."""
    with building():
        return (yield)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Seed the `random` module and the fixture `cluster`, unless the run has `--long`. A marker's
    seed and `--cluster-seed` take precedence."""
    if item.config.getoption("--long"):
        return
    random.seed(0)
    if "cluster" in getattr(item, "fixturenames", ()):
        marker = item.get_closest_marker("cluster")
        options = {"seed": 0, **(marker.kwargs if marker else {})}
        item.add_marker(pytest.mark.cluster(**options), append=False)
