"""The `coord web` process that accompanies a local cluster."""

from __future__ import annotations

from typing import Final

CONTROL_VARIABLE: Final = "COORD_DEV_CONTROL_FD"
"""Names a pipe to `coord dev`, which kills the node whose ID is written to it as a line."""
