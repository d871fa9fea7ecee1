"""Reads stored data: the class names in journals and stored values, which include the module that
the class had in the release that wrote them."""

from __future__ import annotations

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


def current_path(module: str) -> str:
    """Return today's name of a module, without importing it."""
    if not module.startswith(("coord.", "agentnode.")):
        return module
    path, *parts = module.split(".")
    for part in parts:
        path = f"{path}.{part}"
        path = _MODULES.get(path, path)
    return path
