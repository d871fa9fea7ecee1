"""A file is replaced as a whole or not at all."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import pytest

from coord.common.atomic_files import replacing


@pytest.fixture
def path(tmp_path: Path) -> Iterator[Path]:
    """An existing file with the longest possible name, and a mode that the umask would narrow."""
    path = tmp_path / ("n" * 255)
    path.write_bytes(b"old")
    path.chmod(0o660)
    umask = os.umask(0o022)
    yield path
    os.umask(umask)


def mode_of(file: Path | int) -> int:
    return stat.S_IMODE(os.stat(file).st_mode)


def test_the_content_changes_only_when_the_block_ends(path: Path) -> None:
    with replacing(path) as file:
        file.write(b"new")
        file.flush()
        assert path.read_bytes() == b"old"
    assert path.read_bytes() == b"new"
    assert list(path.parent.iterdir()) == [path]


@pytest.mark.parametrize(("mode", "during", "after"), [(0o600, 0o600, 0o600), (None, 0o640, 0o660)])
def test_the_file_is_never_more_open_than_in_the_end(
    path: Path, mode: int | None, during: int, after: int
) -> None:
    with replacing(path, mode=mode) as file:
        assert mode_of(file.fileno()) == during
    assert mode_of(path) == after


def test_a_new_file_gets_the_usual_mode(path: Path) -> None:
    path.unlink()
    with replacing(path):
        pass
    assert mode_of(path) == 0o644


def test_an_interruption_leaves_nothing_behind(path: Path) -> None:
    with pytest.raises(KeyboardInterrupt), replacing(path):
        raise KeyboardInterrupt
    assert {one: one.read_bytes() for one in path.parent.iterdir()} == {path: b"old"}


def test_a_file_that_cannot_be_synced_replaces_nothing(path: Path) -> None:
    def fail(descriptor: int) -> None:
        raise OSError(f"cannot sync {os.fstat(descriptor).st_size} bytes")

    with (
        mock.patch.object(os, "fsync", fail),
        pytest.raises(OSError, match="3 bytes"),
        replacing(path, sync=True) as file,
    ):
        file.write(b"new")
    assert {one: one.read_bytes() for one in path.parent.iterdir()} == {path: b"old"}


@pytest.mark.parametrize("follow", [False, True])
def test_a_link_is_followed_only_on_request(path: Path, follow: bool) -> None:
    link = path.with_name("link")
    link.symlink_to(path)
    with replacing(link, follow=follow) as file:
        file.write(b"new")
    assert link.read_bytes() == b"new"
    assert (link.is_symlink(), path.read_bytes()) == (follow, b"new" if follow else b"old")


def test_a_pipe_is_written_in_place() -> None:
    reading, writing = os.pipe()
    with open(reading, "rb") as pipe:
        with open(writing, "wb"), replacing(f"/dev/fd/{writing}", sync=True, follow=True) as file:
            file.write(b"new")
        assert pipe.read() == b"new"


def test_an_error_names_the_target(tmp_path: Path) -> None:
    with (
        pytest.raises(FileNotFoundError, match="missing/file"),
        replacing(tmp_path / "missing/file"),
    ):
        pass
