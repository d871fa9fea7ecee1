"""The way in which gRPC waits for the network, of two that it has, in processes of this project.

Since about 1.76, gRPC for Python has its own threads that wait for sockets. They pass on what
arrives to the thread that waits for calls, which wakes the event loop. The older way is still
there: it waits for sockets in that second thread. So on either side there is one thread fewer to
wake for each message. An echo on an open stream takes 0.14 ms instead of 0.25 ms, and a quarter
less processor time.

gRPC reads the setting from the environment once, when it is imported.
"""

from __future__ import annotations

import os
from importlib.util import find_spec
from pathlib import Path

VARIABLE = "GRPC_EXPERIMENTS"
# By version: gRPC complains of names that it does not know. From 1.86 on, servers have no choice.
POLL_IN_PLACE = {
    "1.85": "-event_engine_client,-event_engine_listener",
    "1.86": "-event_engine_client",
}


def poll_in_place(version: str | None = None) -> bool:
    """Choose the older way, unless the user has chosen. Return whether it was chosen. Only commands
    may call this, before gRPC is imported: a library leaves the environment of its process alone.
    `version` is that of grpcio, for tests."""
    version = version or _installed_version()
    choice = POLL_IN_PLACE.get(version.rpartition(".")[0])
    if VARIABLE in os.environ or choice is None:
        return False
    os.environ[VARIABLE] = choice
    return True


def _installed_version() -> str:
    """Return grpcio's version, if possible without the slow import of `importlib.metadata`."""
    spec = find_spec("grpc")
    if spec and spec.origin:
        found = [*Path(spec.origin).parents[1].glob("grpcio-*.dist-info")]
        if len(found) == 1:
            return found[0].stem.removeprefix("grpcio-")
    from importlib import metadata

    return metadata.version("grpcio")


def disable_fork_support() -> None:
    """Make the setting of `coord.client.transport.fork_support` without importing the client, which
    a process may do after it has imported gRPC, or never."""
    os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")


def keep_quiet() -> None:
    """Keep what gRPC's core notes of closed connections off standard error, unless the user wants
    it. The rules are those of `poll_in_place`."""
    os.environ.setdefault("GRPC_VERBOSITY", "NONE")
