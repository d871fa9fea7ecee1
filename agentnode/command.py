"""The settings that the `agentnode` command makes for its process before anything else is imported.
A program that imports this package as a library only gets the client's setting for forks."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from importlib import import_module
from itertools import pairwise
from pathlib import PurePath

from agentnode.base.hash_seed import fix_hash_seed
from coord.common.grpc_io import disable_fork_support, poll_in_place
from coord.common.terminal.imports import without_collections

_PRELOADED = {
    "agentnode.offline.release_main": "agentnode.exports",
    "agentnode.releases.main": "agentnode.exports",
    "agentnode.runners.process_main": "agentnode.exports",
    "agentnode.worker.lease_keeper": "coord.client",
}
"""The bulk of what each helper process imports."""


def is_command(arguments: Sequence[str]) -> bool:
    """Return whether a process with this command line (`sys.orig_argv`) is the `agentnode`
    command."""
    script = next((one for one in arguments[1:] if not one.startswith("-")), "")
    as_module = ("-m", "agentnode") in pairwise(arguments)
    return as_module or PurePath(script).stem == "agentnode"


def _preload(module: str) -> None:
    with without_collections():
        import_module(module)


disable_fork_support()
if is_command(sys.orig_argv):
    fix_hash_seed()
    poll_in_place()
    _preload("agentnode.exports")
for _helper, _module in _PRELOADED.items():
    if ("-m", _helper) in pairwise(sys.orig_argv):
        _preload(_module)
