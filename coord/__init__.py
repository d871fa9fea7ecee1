"""A Raft-replicated coordination store for agents. Programs start with `coord.client`."""

import sys

# Installers refuse an older Python, but an editable install or PYTHONPATH can still lead it here.
if sys.version_info < (3, 15):  # noqa: UP036
    raise ImportError(
        f"coord needs Python 3.15 or newer, but this is Python {sys.version.split()[0]}. "
        "Install it in a new virtual environment of Python 3.15."
    )
