"""The background scan for damaged values.

Without it, the copies of a value that is never read could decay one by one until none is left. The
scan only reads: a read marks a damaged value as missing, and `Repair` then fetches it."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain, islice
from typing import Final

from coord.storage.values.front import Values

_STEP_KEYS: Final = 64  # reads for clients wait behind a step
_STEP_BYTES: Final = 1024 * 1024
_REST_FACTOR: Final = 20  # the pause after a scan, as a multiple of its duration
_MAX_REST_S: Final = 86_400.0


class Scrub:
    """Reads all stored values of a node, one small step at a time."""

    def __init__(self, values: Values) -> None:
        self._values = values
        self._unread: list[bytes] = []
        self._later: Iterator[bytes] = iter(())
        self._began_at: float | None = None  # None between scans
        self._due_at: float | None = None
        self._reading = False

    def tick(self, now: float) -> None:
        """Take the next step if it is due. A backlog of writes has priority."""
        values, limits = self._values, self._values.limits
        if self._due_at is None:
            self._due_at = now + limits.scrub_start_s
        if now < self._due_at or self._reading or values.writer.pending_bytes >= limits.batch_bytes:
            return
        if self._began_at is None:
            # Adopted keys come last, because that is where the inventory's keys move meanwhile.
            self._began_at, self._later = now, chain(values.inventory, values.adopted)
        self._unread += islice(self._later, _STEP_KEYS - len(self._unread))
        if self._unread:
            self._due_at = now + limits.scrub_step_s
            self._step()
        else:
            rest_s = max(limits.scrub_rest_s, _REST_FACTOR * (now - self._began_at))
            self._began_at, self._due_at = None, now + min(rest_s, _MAX_REST_S)
            values.scans += 1

    def _step(self) -> None:
        keys, self._unread = self._unread, []

        def read(copies: dict[bytes, bytes | None]) -> None:
            self._reading = False
            self._unread += [key for key in keys if key not in copies]

        self._reading = True
        self._values.read_here(keys, _STEP_BYTES, read)
