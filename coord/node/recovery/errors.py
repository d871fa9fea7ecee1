"""The error of restore, recover and the reader of stopped directories."""

from __future__ import annotations


class RecoveryError(Exception):
    """The operation failed, and no existing data was changed. The message says why, and what to
    do."""
