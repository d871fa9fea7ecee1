"""The reader of users' files, and each kind of file that goes through it."""

from __future__ import annotations

import gzip
import io
import json
import os
from collections.abc import Callable
from pathlib import Path
from unittest import mock

import pytest

from chaos.histories.history import read_history
from coord.cli.auth.passwords import ask_password
from coord.cli.exits import CommandError
from coord.cli.values import json_argument, payload_argument, read_value, text_argument
from coord.common import textfiles
from coord.common.textfiles import TextFileError, TooLargeError
from coord.node.config import ConfigError, load_config
from coord.security.credentials import Credentials, CredentialsError, load_credentials, text_of
from tests.support.saved_files import SAVED

Save = Callable[[str], bytes]
each_way = pytest.mark.parametrize("save", SAVED.values(), ids=SAVED)
JSON = '{\n  "name": "Café 🙂"\n}\n'
PEM = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"


@pytest.fixture
def file(tmp_path: Path) -> Callable[..., Path]:
    def write(data: bytes, name: str = "file") -> Path:
        path = tmp_path / name
        path.write_bytes(data)
        path.chmod(0o600)
        return path

    return write


@each_way
def test_every_kind_of_file_reads_like_the_clean_one(
    save: Save, file: Callable[..., Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    argument = f"@{file(save(JSON))}"
    assert json_argument(argument, "--input") == payload_argument(argument) == JSON.encode()
    assert read_value(argument) == save(JSON)

    argument = f"@{file(save('Café' + chr(10)))}"
    assert text_argument(argument, "--token") == "Café\n"
    assert json.loads(json_argument(argument, "--input")) == "Café\n"
    assert payload_argument(argument) == save("Café\n")

    assert textfiles.read_pem(file(save(PEM))) == PEM.encode()
    assert load_config({}, file(save('# Café\nnode_id = "n7"\n'))).node_id == "n7"
    credentials = Credentials(token="coord.a.b", roots=PEM.encode())
    assert load_credentials(file(save(text_of(credentials)))) == credentials

    event = '{"type": "ok", "process": 1, "f": "read", "value": "é"}\n'
    assert [one.value for one in read_history(file(save(event * 2)))] == ["é", "é"]

    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(save("pässword\nmore\n"))))
    assert ask_password() == "pässword"


@each_way
@pytest.mark.parametrize("size", [4, 5, 100])
def test_lines_do_not_depend_on_where_chunks_end(save: Save, size: int) -> None:
    stream = io.BufferedReader(io.BytesIO(save("a🙂\n\nb\u2028é\n")), size)
    with mock.patch.object(stream, "read1", side_effect=lambda _: stream.read(size)):
        lines = [line for _, line in textfiles.read_lines(stream)]
    assert lines[:3] == ["a🙂", "", "b\u2028é"]
    assert not "".join(lines[3:]).strip()


def test_line_endings_may_be_mixed(file: Callable[..., Path]) -> None:
    path = file(b"a\r\nb\rc\nd")
    assert textfiles.read_text(path) == "a\nb\rc\nd"
    assert list(textfiles.read_lines(path)) == [(1, "a"), (2, "b"), (3, "c"), (4, "d")]


def test_a_line_may_reach_the_limit_and_the_stream_stays_open() -> None:
    stream = io.BytesIO(b"abc\r\nabcd\n")
    lines = textfiles.read_lines(stream, 3)
    assert next(lines) == (1, "abc")
    with pytest.raises(TooLargeError, match="line 2"):
        next(lines)
    assert not stream.closed


@pytest.mark.parametrize(("typed", "line"), [(b"y\n", (1, "y")), (b"\n", (1, "")), (b"\x04", None)])
def test_a_short_answer_at_a_terminal_is_enough(typed: bytes, line: object) -> None:
    keyboard, terminal = os.openpty()
    with open(keyboard, "wb", buffering=0) as keys, open(terminal, "rb") as stream:
        keys.write(typed)
        assert next(textfiles.read_lines(stream), None) == line
        assert not stream.closed


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        (b"a\r\nCaf\xe9\r\n", "line 2: byte 0xE9 is not UTF-8.*Windows-1252"),
        (b"\xef\xbb\xbfa\n\xe9\n", "line 2: byte 0xE9 is not UTF-8"),
        ("a\nb".encode("utf-16")[:-1], "line 2: it starts as UTF-16 but is damaged"),
    ],
)
def test_undecodable_text_is_rejected_with_its_line(
    data: bytes, cause: str, file: Callable[..., Path]
) -> None:
    path = file(data)
    lines = textfiles.read_lines(path)
    assert next(lines) == (1, "a")
    with pytest.raises(TextFileError, match=cause):
        next(lines)
    with pytest.raises(CommandError, match=cause):
        json_argument(f"@{path}", "--input")
    with pytest.raises(ConfigError, match=cause):
        load_config({}, path)
    with pytest.raises(CredentialsError, match=cause):
        load_credentials(path)


def test_pem_files_may_be_concatenated_and_have_any_comments(file: Callable[..., Path]) -> None:
    path = file(b"friendlyName: Caf\xe9\n" + PEM.encode("utf-8-sig") * 2)
    assert textfiles.read_pem(path).decode() == f"friendlyName: Caf?\n{PEM}{PEM}"


@pytest.mark.parametrize("data", [b"", b"1\0", b"1\0\0\0", b"\xff\xfe\x01", b"[INFO] a\r\n\r\n"])
def test_a_payload_that_is_not_json_stays_byte_for_byte(
    data: bytes, file: Callable[..., Path], capsys: pytest.CaptureFixture[str]
) -> None:
    assert payload_argument(f"@{file(data)}") == data
    assert not capsys.readouterr().err


@pytest.mark.parametrize(
    ("data", "name", "cause"),
    [
        (b'{"a": 1,}', "f", "looks like JSON"),
        (b'// note\n{"a": 1}', "f", "looks like JSON"),
        (b'```json\n[{"a": 1}]\n```', "f", "looks like JSON"),
        (b"a: 1", "f.json", "looks like JSON"),
        (b'{"a": "Caf\xe9"}', "f", "Windows-1252"),
        (b'{"a": NaN}', "f", "contains NaN"),
    ],
)
def test_a_payload_that_only_looks_like_json_gets_a_warning(
    data: bytes,
    name: str,
    cause: str,
    file: Callable[..., Path],
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert payload_argument(f"@{file(data, name)}") == data
    assert cause in capsys.readouterr().err


def test_json_after_a_comment_is_a_string_with_a_warning(
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert json_argument("/* a */ {}", "--input") == b'"/* a */ {}"'
    assert "warning: --input looks like JSON" in capsys.readouterr().err


def test_json_has_a_depth_limit() -> None:
    assert json_argument("[" * 500 + "]" * 500, "--value")
    for depth in (501, 100_000):
        with pytest.raises(CommandError, match="more than 500 levels deep"):
            json_argument("[" * depth + "]" * depth, "--value")


def test_a_huge_file_is_not_read_to_its_end(file: Callable[..., Path]) -> None:
    path = file(b"a" * 8)
    with path.open("r+b") as huge:
        huge.truncate(3 << 30)
        with pytest.raises(TooLargeError, match="limit of 8 MiB"):
            textfiles.read_bytes(huge)
        assert huge.tell() == textfiles.MAX_BYTES + 1
    with pytest.raises(TooLargeError, match="line 1: it is longer than 8 MiB"):
        next(textfiles.read_lines(path))
    with pytest.raises(CommandError, match="limit of 8 MiB"):
        payload_argument(f"@{path}")


@pytest.mark.parametrize(
    ("text", "cause"),
    [("a = " + "[" * 5_000, "nested"), ("a." * 50_000 + "a = 1", "32 parts")],
    ids=["deep", "dotted"],
)
def test_toml_has_limits(text: str, cause: str, file: Callable[..., Path]) -> None:
    with pytest.raises(ConfigError, match=cause):
        load_config({}, file(text.encode()))


def test_a_compressed_file_is_named_as_such() -> None:
    data = gzip.compress(b"{}\n")
    with pytest.raises(textfiles.TextFileError, match=r"compressed gzip file.*`gzip -dc`"):
        list(textfiles.read_lines(io.BytesIO(data)))
    with pytest.raises(textfiles.TextFileError, match="compressed gzip file"):
        textfiles.decode(data, "f")
