"""The top-level commands of `coord`, in the sections of its help page."""

from __future__ import annotations

from typing import Final

SECTIONS: Final = {
    "Common Commands": (
        ("new", "new", "Create a project with a durable agent and its tests."),
        ("task", "tasks.task", "Submit, inspect, follow, approve, cancel and retry tasks."),
        ("workflow", "workflows.workflow", "Start, inspect, watch and control workflows."),
        ("history", "history.commands", "Search finished tasks and workflows."),
        ("schedule", "tasks.schedule", "Start work by cron expression or interval."),
        ("queue", "tasks.queue", "Inspect, pause and configure task queues."),
        ("web", "cluster.web", "Serve the dashboard and the HTTP API."),
        ("local", "cluster.local", "Run a cluster in the background on this machine."),
        ("status", "cluster.status", "Show the cluster's members and its leader."),
        ("doctor", "cluster.doctor", "Check the cluster's health and suggest remedies."),
    ),
    "Workers and Limits": (
        ("worker", "tasks.worker", "Inspect the workers that claim tasks."),
        ("deployment", "tasks.deployment", "Roll application versions out and back."),
        ("limit", "tasks.limit", "Manage shared slots, rates, budgets and circuit breakers."),
        ("cost", "history.cost", "Show what model calls have cost."),
        ("session", "tasks.session", "Inspect the sessions of clients and workers."),
    ),
    "Messages and Data": (
        ("topic", "messages.topic", "Publish and read durable, ordered messages."),
        ("mailbox", "messages.mailbox", "Send messages and requests to agents by name."),
        ("board", "keys.board", "Read and write the state that tasks share."),
        ("blob", "keys.blob", "Store and fetch files."),
        ("kv", "keys.kv", "Read, write and watch keys."),
        ("erase", "tasks.erase", "Erase the data of a person or a tenant."),
    ),
    "Coordination": (
        ("lock", "keys.lock", "Acquire and inspect locks with fencing tokens."),
        ("semaphore", "keys.semaphore", "Limit concurrent access to a resource."),
        ("barrier", "keys.barrier", "Make processes wait for each other."),
        ("election", "keys.election", "Elect a leader among your processes."),
        ("group", "keys.group", "Track group membership for service discovery."),
        ("lease", "keys.lease", "Manage leases, which delete their keys when they end."),
    ),
    "Cluster Operations": (
        ("init", "cluster.init", "Generate the configuration of a secured cluster."),
        ("bootstrap", "cluster.bootstrap", "Permit an empty node to found a new cluster."),
        ("serve", "cluster.node", "Run one node."),
        ("cluster", "cluster.cluster", "Manage cluster settings."),
        ("member", "cluster.member", "Add and remove nodes."),
        ("leader", "cluster.leader", "Transfer the cluster's leadership."),
        ("quota", "cluster.quota", "Show and limit the size of the cluster's state."),
        ("backup", "cluster.backup", "Create, verify and restore backups."),
        ("recover", "cluster.recover", "Rebuild a cluster that has permanently lost its quorum."),
        ("digest", "cluster.digest", "Compare the state digests of all nodes."),
    ),
    "Access Control": (
        ("login", "auth.identity", "Log in with a password and save the token."),
        ("whoami", "auth.identity", "Show your identity and roles."),
        ("user", "auth.user", "Manage users."),
        ("role", "auth.role", "Define what users may do."),
        ("token", "auth.token", "Manage tokens for programs, agents and new nodes."),
        ("certificate", "cluster.init", "Issue client certificates."),
        ("audit", "auth.audit", "Read the log of administrative and denied calls."),
    ),
    "Development Tools": (
        ("dev", "cluster.node", "Run a development cluster in this terminal."),
        ("demo", "demo", "Watch agents survive the loss of a cluster's leader."),
        ("mcp", "mcp", "Serve the cluster to AI assistants over MCP."),
        ("chaos", "chaos", "Inject faults into a test cluster and check the results."),
    ),
}
"""Each command's name, its module in `coord.cli`, and a summary that fits on one line."""

MODULES: Final = {name: module for rows in SECTIONS.values() for name, module, _ in rows}
