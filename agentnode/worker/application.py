"""The name by which the cluster recognizes the workers of one application across deploys."""

from __future__ import annotations

import hashlib
import sys
from contextvars import ContextVar
from pathlib import PurePath
from typing import Final

from agentnode.base.scripts import members_of
from agentnode.handler.registry import Registry

is_for_one_run: Final = ContextVar("is_for_one_run", default=False)
"""Whether workers that start in this context belong to `Agent.run`."""


def application_of(registry: Registry) -> str:
    """Return a hash of the agent's queue and of the program's entry point, which decides what is
    imported. It is empty for `Agent.run` and notebooks, which may have only a part of the code."""
    entry = "" if is_for_one_run.get() else registry._entry or _program()
    text = ascii((registry._queue, entry)).encode()
    return hashlib.blake2b(text, digest_size=8).hexdigest() if entry else ""


def _program() -> str:
    """The first argument tells apart `manage.py serve` and `manage.py report`, and the
    applications of one web server."""
    path = members_of(sys.modules.get("__main__")).get("__file__")
    command = [one for one in sys.argv[1:2] if not one.startswith("-")]
    return " ".join([PurePath(path).stem, *command]) if path else ""
