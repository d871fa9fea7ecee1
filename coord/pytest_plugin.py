"""The pytest plugin: the fixture `cluster`, and the seed for it. pytest loads it by itself.

It imports what it needs only when a test asks for a cluster, because pytest loads it in every
project of an environment. The tests may run with pytest-asyncio or with anyio.
"""

from __future__ import annotations

import os
import random
from collections.abc import AsyncIterator, Callable, Generator
from typing import TYPE_CHECKING, Any, Final, TypeVar, cast

import pytest

if TYPE_CHECKING:
    from coord.testing import LocalCluster

_F = TypeVar("_F", bound=Callable[..., Any])

_MARKER: Final = (
    "cluster(seed, crash_permille, crash_at, start): the arguments of the LocalCluster that the"
    " test is given"
)
_SEED: Final = pytest.StashKey[int]()
_terminal: int | None = None  # a file descriptor that bypasses capture, for progress lines


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the option for the seed."""
    parser.getgroup("coord").addoption(
        "--cluster-seed",
        type=int,
        metavar="N",
        help="seed of the fixture `cluster`, as a failed test has shown it (default: another one"
        " in each run)",
    )


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker, and let `crash_everywhere` show its progress in a terminal."""
    global _terminal  # noqa: PLW0603
    config.addinivalue_line("markers", _MARKER)
    # Capture is suspended during this hook, so descriptor 2 is the real standard error.
    if _terminal is None and config.getoption("capture", "no") in ("fd", "sys") and os.isatty(2):
        _terminal = os.dup(2)


def _async_fixture(function: _F) -> _F:
    """Make a fixture of a coroutine function, for the plugin that runs coroutines."""
    try:
        from pytest_asyncio import fixture
    except ImportError:  # anyio takes those of pytest
        fixture = pytest.fixture  # type: ignore[assignment]
    return cast(_F, fixture(function))


@_async_fixture
async def cluster(request: pytest.FixtureRequest) -> AsyncIterator[LocalCluster]:
    """A cluster in memory, for this test alone. See `coord.testing.LocalCluster`."""
    from coord.testing import LocalCluster

    marker = request.node.get_closest_marker("cluster")
    options: dict[str, Any] = dict(marker.kwargs) if marker is not None else {}
    chosen = request.config.getoption("--cluster-seed")
    if chosen is not None or "seed" not in options:
        options["seed"] = random.SystemRandom().randrange(1 << 32) if chosen is None else chosen
    request.node.stash[_SEED] = options["seed"]
    async with LocalCluster(**options) as running:
        yield running


# The older form of wrappers: this plugin is loaded in environments with any version of pytest.
@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any]:
    """Show the seed with a test that has failed."""
    report = (yield).get_result()
    seed = item.stash.get(_SEED, None)
    if report.failed and seed is not None:
        report.sections.append(("coord", f"run this test again with --cluster-seed={seed}"))
