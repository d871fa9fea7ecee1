"""The embedded node's shortcuts load the same code as ordinary imports."""

import sys
from importlib import import_module
from importlib.machinery import EXTENSION_SUFFIXES, ExtensionFileLoader
from importlib.util import find_spec

import pytest

from coord.embedded.finder import quick_imports
from coord.node.embedded.unused import hidden, postponed

NAME = "sample_shop.prices"


@pytest.fixture
def source(tmp_path, monkeypatch):
    path = tmp_path / "sample_shop" / "prices.py"
    path.parent.mkdir()
    path.with_name("__init__.py").touch()
    path.write_text("def price(): return 1", encoding="ascii")
    monkeypatch.setattr(sys, "pycache_prefix", None)
    monkeypatch.syspath_prepend(tmp_path)
    yield path
    for name in ("sample_shop", NAME):
        sys.modules.pop(name, None)


def quickly():
    with quick_imports():
        return import_module(NAME)


def test_a_source_file_is_found_without_the_usual_search(source, monkeypatch):
    usual, finders = find_spec(NAME), [*sys.meta_path]
    monkeypatch.setitem(sys.path_importer_cache, str(source.parent), None)
    assert find_spec(NAME) is None
    module = quickly()
    assert (module.__spec__, module.price(), sys.meta_path) == (usual, 1, finders)


def test_a_compiled_module_overrides_its_source(source):
    source.with_suffix(EXTENSION_SUFFIXES[0]).touch()
    with quick_imports():
        assert isinstance(find_spec(NAME).loader, ExtensionFileLoader)


def test_a_package_overrides_a_module(source):
    (package := source.with_suffix("")).mkdir()
    (package / "__init__.py").write_text("def price(): return 3", encoding="ascii")
    assert quickly().price() == 3


def test_a_hidden_module_is_available_afterwards(source):
    with hidden(NAME), pytest.raises(ImportError):
        import_module(NAME)
    assert import_module(NAME).price() == 1


def test_a_postponed_module_loads_on_first_use(source):
    with postponed(NAME):
        from sample_shop import prices
    assert NAME not in sys.modules
    assert prices.price is sys.modules[NAME].price


def test_a_postponed_module_can_be_used_within_the_block(source):
    with postponed(NAME):
        from sample_shop.prices import price
    assert price is sys.modules[NAME].price
