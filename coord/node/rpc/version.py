"""The version of this installation."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Final


def _installed_version() -> str:
    """Read the version from a directory name if possible: `importlib.metadata` loads slowly."""
    for entry in sys.path:
        if found := [*Path(entry).glob("coord_store*-info")]:
            if len(found) == 1 and found[0].suffix == ".dist-info":
                return found[0].stem.removeprefix("coord_store-")
            break
    from importlib import metadata

    return metadata.version("coord-store")


VERSION: Final = _installed_version()
