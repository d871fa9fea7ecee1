"""The entry point of the `coord` command, with which people look at a cluster and work with it from
a terminal.

Every command is in the module of its group. `coord.cli.app` puts them together.
"""

from __future__ import annotations

import sys

from coord.common.terminal.imports import without_collections
from coord.common.terminal.systems import write_utf8


def main() -> None:
    """Run the command. Exit codes: 0 done, 1 refused or not found, 2 usage, 3 unreachable."""
    write_utf8()
    with without_collections():
        from coord.cli.app import run
    sys.exit(run())
