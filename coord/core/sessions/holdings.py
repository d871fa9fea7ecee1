"""The kinds of keys that listings count for a session. Their domains release them."""

from __future__ import annotations

from typing import Final

LOCK: Final = 2  # key: lock name
TASK: Final = 3  # key: serial
SHARE: Final = 340  # key: (name, token)
