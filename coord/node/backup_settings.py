"""Checks, describes and applies a node's backup settings."""

from __future__ import annotations

from contextlib import closing

from coord.node.config import ServerConfig
from coord.pb import cluster_pb2 as pb
from coord.storage.backup.encryption import BackupKey, read_key
from coord.storage.backup.errors import BackupError
from coord.storage.backup.locations import open_destination
from coord.storage.backup.store import BackupStore


def check_backup_settings(config: ServerConfig) -> None:
    """Raise BackupError if the destination or the key file can never work. This contacts neither
    the store nor a source of credentials."""
    if config.backup_destination:
        _key(config)
        open_destination(config.backup_destination).close()


def describe_backup_settings(config: ServerConfig) -> pb.BackupDiagnosis:
    """Return what `coord doctor` compares between nodes. Blocks while it reads the key file."""
    if not config.backup_destination:
        return pb.BackupDiagnosis()
    found = pb.BackupDiagnosis(log_interval_ms=config.backup_log_interval_ms)
    with closing(open_destination(config.backup_destination)) as place:
        found.destination = _printable(place.path("").rstrip("/") or "/")
    try:
        found.key_id = key.id if (key := _key(config)) else ""
    except BackupError as error:
        found.key_error = _printable(str(error))
    return found


def store_of(config: ServerConfig) -> BackupStore:
    """Return a client of the configured destination. The caller must close it."""
    return BackupStore(open_destination(config.backup_destination), lambda: _key(config))


def _printable(text: str) -> str:
    """Escape the bytes of a file name that are not UTF-8, which protobuf rejects."""
    return text.encode(errors="backslashreplace").decode()


def _key(config: ServerConfig) -> BackupKey | None:
    return None if config.backup_key_file is None else read_key(config.backup_key_file)
