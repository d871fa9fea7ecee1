"""Deletes many files, some of which the store may refuse to delete."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, TypeVar

from coord.storage.backup.errors import BackupError, UnreachableError

T = TypeVar("T")

_REFUSALS_PER_SKIP: Final = 100


def delete_each(
    delete: Callable[[T], object], files: Sequence[T]
) -> tuple[list[T], BackupError | None]:
    """Delete these files, which are ordered by age. Return the deleted ones and the first error.
    Raises UnreachableError, since every further attempt would wait for its timeout too.

    A retention lock can cover hundreds of thousands of consecutive log files. So a long run of
    refusals is only sampled, with steps of 1% of its length so far. If a sample can be deleted, the
    files that the last step skipped are tried too."""
    deleted: list[T] = []
    first_error: BackupError | None = None

    def attempt(file: T) -> bool:
        nonlocal first_error
        try:
            delete(file)
        except UnreachableError:
            raise
        except BackupError as error:
            first_error = first_error or BackupError(str(error))  # a traceback would form a cycle
            return False
        deleted.append(file)
        return True

    start = refused = 0
    while start < len(files):
        *skipped, sample = files[start : start + 1 + refused // _REFUSALS_PER_SKIP]
        start += len(skipped) + 1
        if attempt(sample):
            refused = 0
            for file in skipped:
                attempt(file)
        else:
            refused += len(skipped) + 1
    return deleted, first_error
