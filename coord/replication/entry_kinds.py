"""The kinds of log entries: the first byte of a command.

They are stored, so they are never renumbered. They equal the kinds of PySyncObj's own commands."""

from __future__ import annotations

from typing import Final

REGULAR: Final = b"\x00"  # for the state machine
NO_OP: Final = b"\x01"  # a new leader's first entry, the admission of a node, or the base of a log
MEMBERS: Final = b"\x02"  # the members of the cluster from this entry on
