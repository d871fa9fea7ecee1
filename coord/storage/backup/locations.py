"""Opens the paths and `s3://` URLs that users give."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Final

from coord.storage.backup.destination import Destination
from coord.storage.backup.directory import Directory
from coord.storage.backup.encryption import BackupKey
from coord.storage.backup.errors import BackupError
from coord.storage.backup.format import BackupReader, Read, read_header
from coord.storage.backup.manifest import LOG

Location = str | os.PathLike[str]

# One slash is what remains of a URL that went through pathlib.
_URL: Final = re.compile(r"(s3(?=:/)|[a-z][a-z0-9+.-]+(?=://)):/{1,2}(.*)", re.I | re.S)


def open_destination(location: Location) -> Destination:
    """Return the destination at a path or URL. The caller must close it. Raises BackupError."""
    text = os.fspath(location)
    if not text or "\0" in text:
        raise BackupError(f"{text!r} is not a destination; give a directory or s3://BUCKET/PREFIX")
    url = _URL.fullmatch(text)
    if url is None:
        return Directory(os.path.expanduser(text))
    bucket, _, prefix = url[2].partition("/")
    if url[1].lower() != "s3" or not bucket:
        raise BackupError(f"{text} is not supported; give a directory or s3://BUCKET/PREFIX")
    try:
        from coord.storage.backup.s3 import Bucket
    except ImportError as error:
        raise BackupError("S3 needs boto3; run: pip install 'boto3>=1.36'") from error
    prefix = prefix.strip("/")
    return Bucket(bucket, prefix and prefix + "/")


@contextmanager
def open_backup(location: Location, key: BackupKey | None = None) -> Iterator[BackupReader]:
    """Open the backup file at a path or URL. Raises BackupError."""
    with _reading(location) as (read, name):
        reader = BackupReader(read, name, key)
        if reader.manifest.source == LOG:
            raise BackupError(
                f"{name} is a log file, not a backup; build a backup with "
                "'coord backup create OUT --from DESTINATION'"
            )
        yield reader


def is_encrypted(location: Location) -> bool:
    """Return whether the backup file at a path or URL needs a key. Raises BackupError."""
    with _reading(location) as (read, name):
        return bool(read_header(read, name).key_id)


def split_file(location: Location) -> tuple[str, str]:
    """Return the destination and the name of the file at a path or URL. Raises BackupError."""
    text = os.fspath(location)
    if url := _URL.fullmatch(text):
        folder, _, name = url[2].rpartition("/")
        if not (folder and name):
            raise BackupError(f"{text} names no file; 'coord backup list' shows the backups there")
        return f"{url[1]}://{folder}", name
    if not text or "\0" in text:
        raise BackupError(f"{text!r} is not a file name")
    path = Path(os.path.expanduser(text))
    return str(path.parent), path.name


@contextmanager
def _reading(location: Location) -> Iterator[tuple[Read, str]]:
    parent, name = split_file(location)
    with closing(open_destination(parent)) as destination, destination.reading(name) as read:
        yield read, destination.path(name)
