"""Exported runs stay readable, and a damaged one gets a clear error."""

import enum
import gc
import importlib.util
import json
import sys
from pathlib import Path

import pytest

from coord.client.runs import files
from coord.testing import replay
from tests.support.exported_app import OutOfStockError, agent, ran

GOLDEN = Path(__file__).with_name("run_v1.json")


def edited(tmp_path, old, new, *, checksum=False):
    document = json.loads(GOLDEN.read_bytes())
    if not checksum:
        del document["sha256"]
    text = json.dumps(document)
    assert old in text
    (path := tmp_path / "run.json").write_text(text.replace(old, new), "utf-8")
    return path


def test_the_file_replays_without_running_a_step_and_is_written_the_same():
    ran.clear()
    assert replay(agent, GOLDEN) is None
    assert not ran
    written = files.encode_recording(files.load_recording(GOLDEN))
    assert json.loads(written) == json.loads(GOLDEN.read_bytes())


async def test_an_async_test_awaits_the_replay(tmp_path):
    with pytest.raises(AssertionError, match="returns another result"):
        await replay(agent, edited(tmp_path, "(6)", "(7)"))


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("}]}}", "", "not complete JSON"),
        ("coord-run", "other", "not an exported run"),
        ('"version": 1', '"version": 2', "upgrade coord"),
        ('"number": 2,', '"number": 3,', "entry 2 is missing"),
        ('"number": 2,', '"number": "2",', r"run\.journal\.1\.number"),
        ('"base64": "', '"base64": "!', "outcome"),
        ('\\"types\\"', '\\"kinds\\"', "journal is damaged"),
        pytest.param('"run": ', '"run": ' + "[" * 200_000, "is damaged", id="nested"),
    ],
)
def test_a_damaged_file_is_refused(tmp_path, old, new, message):
    with pytest.raises(ValueError, match=message):
        replay(agent, edited(tmp_path, old, new))


def test_a_changed_value_or_an_oversized_file_is_refused(tmp_path, monkeypatch):
    with pytest.raises(ValueError, match="checksum"):
        replay(agent, edited(tmp_path, "tea", "sea", checksum=True))
    monkeypatch.setattr(files, "MAX_FILE_BYTES", 1_024)
    with pytest.raises(OSError, match="larger than the limit"):
        replay(agent, GOLDEN)


@pytest.mark.parametrize("name", ["unloaded:Error", "lazy:Error", "os:mkdir", "pathlib:Path.touch"])
def test_nothing_that_the_file_names_is_imported_or_called(tmp_path, monkeypatch, name):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    for module in "unloaded", "lazy":
        Path(f"{module}.py").write_text("import os\nos.mkdir('tea')", "utf-8")
    spec = importlib.util.find_spec("lazy")
    monkeypatch.setitem(sys.modules, "lazy", importlib.util.module_from_spec(spec))
    importlib.util.LazyLoader(spec.loader).exec_module(sys.modules["lazy"])
    with pytest.raises(AssertionError, match="the code raises StepFailedError"):
        replay(agent, edited(tmp_path, "tests.support.exported_app:OutOfStockError", name))
    assert not Path("tea").exists()


def note(*arguments):
    ran.append("hook")
    return "tea"


class Colour(enum.Enum):
    RED = 1
    _missing_ = classmethod(note)


class SetterError(OutOfStockError):
    colour = property(note, note)


class HookedError(SetterError):
    __str__ = __repr__ = __del__ = __getattr__ = __setattr__ = __init_subclass__ = note


@pytest.mark.parametrize("kind", [SetterError, HookedError])
def test_an_exception_is_caught_by_its_class_but_none_of_its_methods_runs(tmp_path, kind):
    document = json.loads(GOLDEN.read_bytes())
    del document["sha256"]
    entry = document["run"]["journal"][0]
    changes = {
        "types": [f"{__name__}:{kind.__name__}"],
        "attributes": {"colour": {"enum": [f"{__name__}:Colour", 2]}},
    }
    entry["outcome"] = json.dumps(json.loads(entry["outcome"]) | changes)
    (path := tmp_path / "run.json").write_text(json.dumps(document), "utf-8")
    ran.clear()
    replay(agent, path)
    gc.collect()
    assert not ran
