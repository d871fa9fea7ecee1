"""The import paths of earlier releases. They lead to today's objects, so old programs keep working.

tests/compat/test_released_api.py says which paths are needed."""

from __future__ import annotations

import sys
from collections.abc import Callable
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType

_MODULES = {
    "agentnode.context": "agentnode.handler.context",
    "agentnode.durations": "agentnode.base.durations",
    "agentnode.executors": "agentnode.runners.in_process",
    "agentnode.prerequisites": "agentnode.base.prerequisites",
    "agentnode.registry": "agentnode.handler.registry",
    "agentnode.results": "agentnode.handler.results",
    "agentnode.subprocess_runner": "agentnode.runners.command",
    "agentnode.values": "agentnode.base.values",
    "agentnode.waits": "agentnode.replay.events",
    "coord.client.errors": "coord.client.transport.errors",
    "coord.client.held": "coord.client.tasks.held",
    "coord.client.queues": "coord.client.tasks.queues",
    "coord.client.stale": "coord.client.transport.stale",
    "coord.client.sync_locks": "coord.client.sync.locks",
    "coord.client.work": "coord.client.tasks.work",
    "coord.config": "coord.node.config",
    "coord.core.limits": "coord.core.base.limits",
    "coord.rpc.gen": "coord.pb",
}
_GENERATED = "coord.rpc.gen."

# Modules that still exist, and where their former names are now.
_NAMES: dict[str, dict[str, tuple[str, ...]]] = {
    "agentnode.worker": {"agentnode.worker.worker": ("Worker",)},
    "chaos.testbed": {"chaos.run.testbed": ("LACKS", "SERVES_WITHIN_MS", "TestCluster")},
    "coord.client.sync": {
        "coord.client.sync.client": ("Cluster", "Kv", "Locks", "Queues", "Sessions", "Tasks")
    },
    "coord.client.tasks": {"coord.client.tasks.tasks": ("Tasks",)},
    "coord.client.types": {
        "coord.client.cluster_types": (
            *("ClusterStatus", "LeaderTransfer", "Member"),
            *("MemberStatus", "NodeDigest", "NodeStatus"),
        )
    },
}


class MovedModules:
    """An import hook that makes the old name of a module an alias of the new one."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if name in _MODULES or name.startswith(_GENERATED):
            return ModuleSpec(name, self)  # type: ignore[arg-type]  # it is its own loader
        return None

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        name = module.__name__
        new_name = _MODULES.get(name) or name.replace(_GENERATED, "coord.pb.")
        sys.modules[name] = import_module(new_name)  # an import returns what it finds here


def former_names(module: str) -> Callable[[str], object]:
    """Return a `__getattr__` that finds the names and submodules which a module used to have."""

    def find(name: str) -> object:
        if f"{module}.{name}" in _MODULES:
            return import_module(f"{module}.{name}")
        for home, names in _NAMES.get(module, {}).items():
            if name in names:
                return getattr(import_module(home), name)
        raise AttributeError(f"module {module!r} has no attribute {name!r}")

    return find
