"""Turns a node's backup settings into its client of the destination."""

from __future__ import annotations

from coord.node.config import ServerConfig
from coord.storage.backup.encryption import BackupKey, read_key
from coord.storage.backup.locations import open_destination
from coord.storage.backup.store import BackupStore


def check_backup_settings(config: ServerConfig) -> None:
    """Raise BackupError if the destination or the key file can never work. This contacts neither
    the store nor a source of credentials."""
    if config.backup_destination:
        _key(config)
        open_destination(config.backup_destination).close()


def store_of(config: ServerConfig) -> BackupStore:
    """Return a client of the configured destination. The caller must close it."""
    return BackupStore(open_destination(config.backup_destination), lambda: _key(config))


def _key(config: ServerConfig) -> BackupKey | None:
    return None if config.backup_key_file is None else read_key(config.backup_key_file)
