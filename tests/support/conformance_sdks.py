"""The SDKs' workers for the conformance suite."""

from __future__ import annotations

import shlex

from tests.support.conformance_bugs import PYTHON, SDK_OPTIONS
from tests.support.nodejs import needs_node
from tests.support.typescript import SDK


def sdk_worker(sdk: str) -> str:
    """Return the command that runs the worker of "python" or "typescript"."""
    if sdk == "python":
        return f"{PYTHON} -m agentnode run chaos.handlers.conformance:agent {SDK_OPTIONS}"
    return shlex.join([needs_node(), str(SDK / "examples/conformance.ts")])
