"""Workflow files as people save them, and small files that could demand unbounded work."""

from __future__ import annotations

import difflib
import json
import os
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from coord.common import textfiles
from coord.workflow import files
from coord.workflow.files import read_file, read_text
from coord.workflow.problems import MAX_PROBLEMS, DefinitionError
from tests.support.saved_files import SAVED

HEAD = "name: w\nnodes:\n  a:\n    queue: q\n    args: "
CLEAN = HEAD + "|\n      Café\n      two\n"


def args_of(text: str) -> Any:
    return json.loads(read_text(HEAD + text).definition.nodes[0].args)


def messages(text: str | Path) -> list[str]:
    with pytest.raises(DefinitionError) as raised:
        read_text(text) if isinstance(text, str) else read_file(text)
    return [one.message for one in raised.value.problems]


def including(folder: Path, name: str, *others: str) -> Path:
    nodes = {f"n{n}": {"workflow": {"file": other}} for n, other in enumerate(others)}
    (folder / name).write_text(json.dumps({"name": name, "nodes": nodes or {"a": {"queue": "q"}}}))
    return folder / name


@pytest.mark.parametrize("way", SAVED)
def test_the_digest_does_not_depend_on_how_a_file_is_saved(way: str) -> None:
    released = "cb5d65dee4bf772fe4adcc552de65227d364f4b82d58dca77f9fdf5685e4ad39"
    assert read_text(SAVED[way](CLEAN)).digest == read_text(CLEAN).digest == released


def test_a_block_can_keep_its_trailing_blank_lines() -> None:
    assert args_of("|+\n      a\n\n") == "a\n\n"


@pytest.mark.parametrize("number", ["01067", "-007", "00.5", "089", "+4930555012", "+1.5"])
def test_a_number_must_not_lose_its_first_character(number: str) -> None:
    with pytest.raises(DefinitionError, match=r"would lose its leading [0+]: put it in quotes"):
        args_of(f"[{number}]")
    assert args_of(f"['{number}', 0, 0.5, -0.5, 1e+03, 0o17]") == [number, 0, 0.5, -0.5, 1000, 15]


def test_underscores_make_a_number_only_between_thousands() -> None:
    texts = ["2024_01", "2024_001", "1_0", "01_000", "1.2_3", "1_000_", "="]
    assert args_of(f"[{', '.join(texts)}]") == texts
    numbers = "[7_200_000, -1_000, 1_000.5, 0.000_001, 0xFF_FF, !!int 2024_01]"
    assert args_of(numbers) == [7_200_000, -1_000, 1_000.5, 0.000_001, 0xFFFF, 202_401]


@pytest.mark.parametrize(
    ("args", "cause"),
    [
        (f"[&s {'x' * 5_000}{', *s' * 1_000}]", "aliases expanded"),
        (f"[&s {{{'x' * 1_000}: 1}}, &t [{'*s, ' * 100}]{', *t' * 100}]", "aliases expanded"),
        ("[" * 100_000, "more than 64 levels deep"),
        ("0x" + "f" * 4_000, "too many digits"),
        ('"\\UFFFFFFFF"', "invalid YAML"),
    ],
    ids=["values", "keys", "brackets", "number", "escape"],
)
def test_yaml_beyond_a_limit_is_one_mistake(args: str, cause: str) -> None:
    (message,) = messages(HEAD + args)
    assert cause in message


@pytest.mark.slow
@pytest.mark.parametrize(
    "nodes",
    [
        {f"step_{n}": {"queue": "q", "after": [f"stp_{n}"]} for n in range(300)},
        {f"n{n}": {"queue": "q", "kueue": "q"} for n in range(1_000)},
        {"a": {"queue": "q", **{f"field{n}": 1 for n in range(2_000)}}},
        {"a": {"queue": "q", "input": [{"nod": "a"}] * 2_000}},
        {"a": {"queue": "q", "when": {"any": [{"fact": "a.b", "equal": 1}] * 2_000}}},
    ],
    ids=["edges", "nodes", "fields", "arguments", "conditions"],
)
def test_many_mistakes_take_bounded_work(nodes: Any) -> None:
    with mock.patch.object(difflib, "get_close_matches", return_value=[]) as compare:
        found = messages(json.dumps({"name": "w", "nodes": nodes}))
    assert MAX_PROBLEMS <= len(found) <= MAX_PROBLEMS + 2
    assert compare.call_count < 3 * MAX_PROBLEMS
    assert all(len(call.args[1]) <= 50 for call in compare.call_args_list)


def test_a_typo_among_many_nodes_gets_a_suggestion() -> None:
    nodes: dict[str, Any] = {f"step_{n}": {"queue": "q"} for n in range(100)}
    nodes["end"] = {"queue": "q", "after": ["stp_42"]}
    (message,) = messages(json.dumps({"name": "w", "nodes": nodes}))
    assert "did you mean 'step_42'" in message


def test_each_included_file_is_read_and_reported_once(tmp_path: Path) -> None:
    for n in range(7):
        including(tmp_path, f"w{n}", *[f"w{n + 1}"] * 6)
    leaf = including(tmp_path, "w7")
    with mock.patch.object(textfiles, "read_bytes", wraps=textfiles.read_bytes) as read:
        assert len(read_file(tmp_path / "w0").all) == read.call_count == 8
    leaf.write_text("name: w7\nnodes: {a: {}}")
    assert messages(tmp_path / "w0") == ["queue is missing: add it"]


def test_a_file_that_was_read_before_still_counts_for_the_depth(tmp_path: Path) -> None:
    for n in range(1, 8):
        including(tmp_path, f"w{n}", f"w{n + 1}")
    including(tmp_path, "w8")
    (message,) = messages(including(tmp_path, "w0", "w2", "w1"))
    assert "at most 8 deep" in message


def test_the_number_of_included_files_is_limited(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(files, "MAX_FILES", 2)
    names = [including(tmp_path, name).name for name in "abcd"]
    assert len(read_file(including(tmp_path, "root", *names[:2])).needs) == 2
    (message,) = messages(including(tmp_path, "root", *names))
    assert "exceed 2 files" in message


def test_an_include_that_is_not_a_file_is_a_mistake(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    (tmp_path / "loop").symlink_to("loop")
    pipe, loop, nul = messages(including(tmp_path, "root", "pipe", "loop", "a\0"))
    assert "not a regular file" in pipe
    assert "cannot be read" in loop
    assert "a digest or a file name" in nul
