"""The settings that the `agentnode` command makes for its process before anything else is imported.
A program that imports this package as a library is left alone."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from contextlib import ExitStack
from itertools import pairwise
from pathlib import PurePath

from coord.node.grpc_io import poll_in_place
from coord.terminal.imports import without_collections

_HELPERS = ("agentnode.runners.process_main", "agentnode.worker.lease_keeper")

importing = ExitStack()
"""The settings that last until the package is imported. Its `__init__` closes this."""


def is_command(arguments: Sequence[str]) -> bool:
    """Return whether a process with this command line (`sys.orig_argv`) is the `agentnode`
    command."""
    script = next((one for one in arguments[1:] if not one.startswith("-")), "")
    as_module = ("-m", "agentnode") in pairwise(arguments)
    return as_module or PurePath(script).stem == "agentnode"


if is_command(sys.orig_argv):
    poll_in_place()
if is_command(sys.orig_argv) or any(("-m", one) in pairwise(sys.orig_argv) for one in _HELPERS):
    importing.enter_context(without_collections())
