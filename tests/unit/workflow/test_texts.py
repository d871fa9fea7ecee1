"""Files as texts: YAML, JSON, their bounds, and what they may not do."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from coord.workflow.files import MAX_FILE_BYTES, read_file, read_text
from coord.workflow.problems import DefinitionError

SMALL = "name: x\nnodes: {a: {queue: q}}\n"


def said_of(text: str | bytes) -> str:
    with pytest.raises(DefinitionError) as raised:
        read_text(text)
    assert len(raised.value.problems) == 1
    return str(raised.value)


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("", "line 1, column 1: the document is empty: a definition needs a name and nodes"),
        ("# only this\n", "line 1, column 1: the document is empty"),
        ("a: [1,\n", "line 2, column 1: invalid YAML"),
        ("a: b: c", "column 5: invalid YAML: unexpected colon: check the inden"),
        ("a:\n\tb: c", "line 2, column 1: invalid YAML: indent with spaces, not with tabs"),
        ("a:\n  b: 1\n c: 2", "line 3, column 2: invalid YAML: this line is not indented like"),
        ("a:\n  b 1\n  c: 2", "line 3, column 4: invalid YAML: unexpected colon"),
        ("a:\n  b: 1\n  c 1\nd: 2", "line 4, column 1: invalid YAML: a colon is missing on th"),
        ("a: @b", "line 1, column 4: invalid YAML: quote a string that begins with this charac"),
        ('a:\n  b: "c\nd: 1', "line 2, column 6: invalid YAML: the string that begins here has"),
        ("a: 1\n\x00", "line 2, column 1: the character '\\x00' is not allowed here"),
        (b"a: \xff", "line 1, column 4: byte 0xFF is not UTF-8"),
        (
            "a:\xa0b\nc:\xa0d: e: f",
            "line 2, column 3: invalid YAML: replace the no-break space",
        ),
        ("a: *b", "line 1, column 4: *b: the anchor &b is not defined before this point"),
        ("a: &a [*a]", "line 1, column 8: *a: the anchor &a is not defined before this point"),
        (
            "a: !!python/object:os.system x",
            "line 1, column 4: a definition must be plain data: remove",
        ),
        ("a: !!binary aGk=", "remove the tag !!binary"),
        ("a: !!int x", "line 1, column 4: 'x' is not a valid int"),
        ("a: 1\n---\nb: 1", "line 2, column 1: a file can hold only one definition"),
        (
            "? [a]\n: b",
            "line 1, column 3: a key must be a string, not an alias, a mapping or a list",
        ),
        ("[" * 1_000, "line 1, column 65: this is nested more than 64 levels deep"),
        ('{"a":\n 1 2}', "line 2, column 4: invalid JSON"),
        ('{"a":\n nul}', "line 2, column 2: invalid JSON"),
        ('{"a": NaN}', "invalid JSON: NaN is not a number in JSON"),
        ('{"a": "\\ud800"}', "line 1, column 7: this string is not valid Unicode"),
        ('{"a": ' * 100_000, "this is nested more than 64 levels deep"),
        ("a" * (MAX_FILE_BYTES + 1), "this is larger than 1048576 bytes"),
    ],
)
def test_a_text_that_cannot_be_read(text: str | bytes, said: str) -> None:
    assert said in said_of(text)


def test_the_name_of_a_file_says_what_it_is() -> None:
    with pytest.raises(DefinitionError, match=r"b\.json:2:1: invalid JSON"):
        read_text("{\n// a comment\n}", file="b.json")
    with pytest.raises(DefinitionError, match=r"a\.json:1:1: invalid JSON"):
        read_text("name: x", file="a.json")


def test_aliases_cannot_grow_without_end() -> None:
    lines = ["a0: &a0 [x, x, x, x, x, x, x, x, x, x]"]
    lines += [f"a{n}: &a{n} [{', '.join([f'*a{n - 1}'] * 10)}]" for n in range(1, 30)]
    assert "this contains more than 100000 values" in said_of("\n".join(lines))


def test_aliases_and_merges_share_what_nodes_have_in_common() -> None:
    text = """\
name: x
nodes:
  a: &web {queue: web, max_attempts: 5}
  b: {<<: *web, type: t, max_attempts: 2, after: [a]}
  c: {<<: [{type: u}, *web], after: [b]}
"""
    tasks = {node.name: node.task.task for node in read_text(text).definition.nodes}
    assert (tasks["b"].queue, tasks["b"].type, tasks["b"].max_attempts) == ("web", "t", 2)
    assert (tasks["c"].queue, tasks["c"].type, tasks["c"].max_attempts) == ("web", "u", 5)


def test_a_mistake_in_an_alias_is_told_where_it_stands() -> None:
    text = "name: x\nnodes:\n  a: &web {queue: web, size: big}\n  b: {<<: *web}\n"
    with pytest.raises(DefinitionError) as raised:
        read_text(text)
    assert {(one.line, one.column) for one in raised.value.problems} == {(3, 30)}


def test_places_in_json_are_right() -> None:
    text = json.dumps({"name": "x", "nodes": {"a": {"queue": "q", "size": "big"}}}, indent="\t")
    assert said_of(text).startswith("line 6, column 12: size must be an integer")


def test_yes_is_a_text_and_dates_are_too() -> None:
    text = f"{SMALL}input_schema: {{const: yes, default: 2030-01-01}}"
    schema = json.loads(read_text(text).definition.input_schema)
    assert schema == {"const": "yes", "default": "2030-01-01"}


def test_a_byte_order_mark_does_no_harm() -> None:
    assert read_text("\ufeff" + SMALL).digest == read_text(SMALL).digest


def test_a_file_can_name_others(tmp_path: Path) -> None:
    (tmp_path / "inner.yaml").write_text("name: inner\nnodes: {a: {queue: q}}\n")
    outer = tmp_path / "outer.yaml"
    outer.write_text(
        "name: outer\nnodes:\n  one: {workflow: {file: inner.yaml}}\n"
        "  two: {workflow: {file: ./inner.yaml, abandon: true}, after: [one]}\n"
    )
    bundle = read_file(outer)
    assert [one.name for one in bundle.all] == ["inner", "outer"]
    assert {node.workflow.digest for node in bundle.definition.nodes} == {bundle.needs[0].digest}


def test_mistakes_in_other_files_have_their_names(tmp_path: Path) -> None:
    (tmp_path / "inner.yaml").write_text("name: inner\nnodes: {a: {queue: 5}}\n")
    outer = tmp_path / "outer.yaml"
    outer.write_text(
        "name: outer\nnodes:\n  one: {workflow: {file: inner.yaml}}\n"
        "  two: {workflow: {file: gone.yaml}}\n  three: {workflow: {file: outer.yaml}}\n"
    )
    with pytest.raises(DefinitionError) as raised:
        read_file(outer)
    assert [str(one).removeprefix(f"{tmp_path}/") for one in raised.value.problems] == [
        f"outer.yaml:4:26: {tmp_path}/gone.yaml cannot be read: No such file or directory",
        "outer.yaml:5:28: outer.yaml would include itself: start it from a task instead",
        "inner.yaml:2:20: queue must be a string, not 5",
    ]


def test_a_missing_file_is_no_mistake_of_a_definition(tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError):
        read_file(tmp_path / "gone.yaml")
