"""The credentials of a worker. They stay in its own processes.

What handlers and commands start inherits the environment of the worker, but not its rights: the
credentials are taken out of the environment when the worker begins. Processes of the worker itself
get them on their standard input. Others can be given a token of their own, which ends with the
lease of the task (`ctx.credential`)."""

from __future__ import annotations

import json
import os
import sys
from asyncio.subprocess import Process
from contextvars import ContextVar

from coord.client.transport.endpoints import VARIABLE
from coord.client.transport.stand_in import Target
from coord.security.credentials import (
    NAMESPACE_VARIABLE,
    RELEASE_KEY_VARIABLE,
    SECRET_VARIABLES,
    Origin,
    inherit,
    inherited,
)

_OWN_PREFIXES = ("COORD_", "AGENTNODE_")
_taken: dict[str, str] = {}
_before_import: dict[str, str] = {}

helper_target: ContextVar[Target | None] = ContextVar("helper_target", default=None)
"""The cluster of a worker inside an application, which must leave its own environment alone."""


def keep(origin: Origin) -> None:
    """Use these credentials in this process, and take all others out of its environment. The
    namespace is no secret: programs that are started go on in the same one."""
    inherit(origin)
    if namespace := origin.read().namespace:
        os.environ[NAMESPACE_VARIABLE] = namespace
    for name in SECRET_VARIABLES:
        if name in os.environ:
            _taken[name] = os.environ.pop(name)


def release_keys() -> list[str]:
    """Return the keys that sign releases, and take them out of the environment."""
    if RELEASE_KEY_VARIABLE in os.environ:
        _taken[RELEASE_KEY_VARIABLE] = os.environ.pop(RELEASE_KEY_VARIABLE)
    return keys_in(_taken.get(RELEASE_KEY_VARIABLE, ""))


def keys_in(text: str) -> list[str]:
    """Return the release keys in a list that is separated by commas."""
    return [one for one in map(str.strip, text.split(",")) if one.lstrip("\ufeff")]


def save_environment() -> None:
    """Call this before importing an application whose earlier releases this process may start."""
    _before_import.clear()
    _before_import.update(os.environ)


def original_environment() -> dict[str, str]:
    """Return the environment without the application's changes since `save_environment`. Our own
    variables keep their current values, on which the processes of a worker must agree."""
    saved = _before_import or os.environ
    own = {name: one for name, one in os.environ.items() if name.startswith(_OWN_PREFIXES)}
    return {name: one for name, one in saved.items() if not name.startswith(_OWN_PREFIXES)} | own


def put_back() -> None:
    """Restore the environment and its credentials, for a process that replaces this one."""
    original = original_environment() | _taken
    for name in os.environ.keys() - original.keys():
        del os.environ[name]
    os.environ.update(original)


def environment_for(target: Target | None) -> dict[str, str] | None:
    """Return the environment for a process of such a worker, or None to inherit this one."""
    if target is None:
        return None
    return {name: one for name, one in os.environ.items() if name not in SECRET_VARIABLES} | {
        VARIABLE: ",".join(target.endpoints),
        NAMESPACE_VARIABLE: target.origin.namespace,
    }


def command_environment() -> dict[str, str]:
    """Return the variables that a command inherits. The credentials and the release key are still
    in the environment of a worker inside an application, or may have been loaded into it later."""
    withheld = (*SECRET_VARIABLES, RELEASE_KEY_VARIABLE)
    return {name: one for name, one in os.environ.items() if name not in withheld}


def hand_over(process: Process, target: Target | None = None) -> None:
    """Give the credentials to a process of this worker, whose standard input is a pipe."""
    assert process.stdin is not None
    process.stdin.write(json.dumps((target.origin if target else inherited()).to_json()).encode())
    process.stdin.close()


def receive() -> None:
    """Take what `hand_over` has sent. Standard input is at its end afterwards."""
    inherit(Origin.from_json(json.load(sys.stdin)))
