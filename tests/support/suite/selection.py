"""Which tests a run includes.

A run has the quick tests only, unless it asks for more: with `--all` or `--long`, by naming a file
or a test, or by selecting with `-k` or `-m`. `--last-failed` repeats a failed test of any kind."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.suite import ROOT

_ADAPTERS = ROOT / "tests/adapters"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--all", action="store_true", help="also run the tests marked `slow`")
    parser.addoption(
        "--long",
        action="store_true",
        help="also run the tests marked `slow`, and the full-length ones marked `long`",
    )


def is_filtered(config: pytest.Config) -> bool:
    """Return whether options choose among the tests of each file."""
    return bool(config.option.keyword or config.option.markexpr)


def includes_slow(config: pytest.Config) -> bool:
    return config.option.all or config.option.long or is_filtered(config)


def is_slow(item: pytest.Item) -> bool:
    return item.get_closest_marker("slow") is not None or _is_adapter(item.path.parent)


def _is_adapter(folder: Path) -> bool:
    """The folders of the adapters count as `slow`, because importing their frameworks is."""
    return _ADAPTERS in folder.parents


def _edited(config: pytest.Config) -> set[Path]:
    return getattr(config.pluginmanager.getplugin("changes"), "edited", set())


def _repeated(config: pytest.Config) -> set[str]:
    return set(config.cache.get("cache/lastfailed", {}) if config.getoption("lf", False) else ())


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    if collection_path.parent == ROOT:  # with `pytest .`; the examples have suites of their own
        return collection_path.name != "tests" or None
    if not _is_adapter(collection_path) or not collection_path.is_dir():
        return None
    if includes_slow(config):
        return "not slow" in config.option.markexpr or None
    wanted = _edited(config) | {ROOT / one.partition("::")[0] for one in _repeated(config)}
    return not any(collection_path in one.parents for one in wanted) or None


def pytest_collection_modifyitems(
    session: pytest.Session, config: pytest.Config, items: list[pytest.Item]
) -> None:
    if config.option.long:
        return
    filtered, with_slow, edited = is_filtered(config), includes_slow(config), _edited(config)
    skip = pytest.mark.skip(reason="full-length test; run with --long")
    repeated, kept, deselected = _repeated(config), [], []
    for item in items:
        if item.nodeid in repeated:
            wanted = True
        elif item.get_closest_marker("long") is not None:
            item.add_marker(skip)
            wanted = filtered
        else:
            wanted = with_slow or item.path in edited or not is_slow(item)
        (kept if wanted or session.isinitpath(item.path) else deselected).append(item)
    config.hook.pytest_deselected(items=deselected)
    items[:] = kept


def pytest_terminal_summary(terminalreporter, config: pytest.Config) -> None:
    has_folder = any(Path(argument).is_dir() for argument in config.args)
    is_partial = config.option.changed is not None or config.getoption("lf", False)
    if has_folder and not includes_slow(config) and not is_partial:
        terminalreporter.line(
            "Slow tests were left out. To run them, add --all or name their file."
        )
