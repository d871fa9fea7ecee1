"""The import paths of earlier releases. They lead to today's objects, so old programs keep working.

tests/compat/test_released_api.py says which paths are needed."""

from __future__ import annotations

import sys
from collections.abc import Callable
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType

# A package takes its submodules along. Each key is a former name within a package of today.
_MODULES = {
    "agentnode.context": "agentnode.handler.context",
    "agentnode.durations": "agentnode.base.durations",
    "agentnode.executors": "agentnode.runners.in_process",
    "agentnode.handler.async_context": "agentnode.handler.context",
    "agentnode.handler.sync_context": "agentnode.handler.context",
    "agentnode.prerequisites": "agentnode.base.prerequisites",
    "agentnode.registry": "agentnode.handler.registry",
    "agentnode.replay.events": "agentnode.replay.calls.events",
    "agentnode.replay.retries": "agentnode.replay.calls.retry_policy",
    "agentnode.results": "agentnode.handler.results",
    "agentnode.sdk.agent": "agentnode.hosting.agent",
    "agentnode.subprocess_runner": "agentnode.runners.command",
    "agentnode.values": "agentnode.base.values",
    "agentnode.waits": "agentnode.replay.calls.events",
    "coord.audit_chain": "coord.common.audit_chain",
    "coord.backup": "coord.storage.backup",
    "coord.channels": "coord.security.channels",
    "coord.client.errors": "coord.client.transport.errors",
    "coord.client.held": "coord.client.tasks.held",
    "coord.client.queues": "coord.client.tasks.queues",
    "coord.client.stale": "coord.client.transport.stale",
    "coord.client.sync_locks": "coord.client.sync.locks",
    "coord.client.work": "coord.client.tasks.work",
    "coord.clock": "coord.common.clock",
    "coord.codec": "coord.node.codec",
    "coord.config": "coord.node.config",
    "coord.core.limits": "coord.core.base.limits",
    "coord.cron": "coord.common.cron",
    "coord.escapes": "coord.common.escapes",
    "coord.histogram": "coord.common.histogram",
    "coord.history": "coord.node.history",
    "coord.metrics": "coord.node.metrics",
    "coord.moved": "coord.common.moved",
    "coord.node.dev": "coord.localcluster.dev",
    "coord.node.grpc_io": "coord.common.grpc_io",
    "coord.node.rpc.gen": "coord.pb",
    "coord.pointers": "coord.common.pointers",
    "coord.provision": "coord.node.provision",
    "coord.ratelimit": "coord.common.ratelimit",
    "coord.recovery": "coord.node.recovery",
    "coord.rpc": "coord.node.rpc",
    "coord.runtime": "coord.node.runtime",
    "coord.storage.backup.stopped": "coord.node.recovery.offline_backup",
    "coord.storage.backup.verify": "coord.node.recovery.verify",
    "coord.task_options": "coord.common.task_options",
    "coord.terminal": "coord.common.terminal",
    "coord.textfiles": "coord.common.textfiles",
    "coord.tracing": "coord.common.tracing",
    "coord.values": "coord.storage.values",
    "coord.wal": "coord.storage.wal",
}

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

# Releases up to 0.4.0 could compile the core in a checkout. Git leaves those extension modules in
# place, and Python prefers them to the newer sources. Each of them first imports this library.
_COMPILED_CORE = "coord_core__mypyc"
_STALE_MODULES = (
    "coord cannot start: this checkout contains compiled modules of an earlier release, which "
    "would run instead of its sources. Run scripts/setup, or delete the *.so files below coord/."
)


def current_path(module: str) -> str:
    """Return today's name of a module, without importing it."""
    if not module.startswith(("coord.", "agentnode.")):
        return module
    path, *parts = module.split(".")
    for part in parts:
        path = f"{path}.{part}"
        path = _MODULES.get(path, path)
    return path


class MovedModules:
    """An import hook that makes the old name of a module an alias of the new one."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if name == _COMPILED_CORE:
            raise ImportError(_STALE_MODULES, name=name)
        if current_path(name) != name:
            return ModuleSpec(name, self)  # type: ignore[arg-type]  # it is its own loader
        return None

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        name = module.__name__
        sys.modules[name] = import_module(current_path(name))  # the import returns this entry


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
