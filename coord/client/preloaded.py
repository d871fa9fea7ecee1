"""`Client` with the code of all its services, as `coord.client` exports it.

A program's first call to a service may come on a busy event loop or in a handler, where an import
would stall other work. Only the `coord` command takes the class from `coord.client.client`."""

import coord.client.auth
import coord.client.backups
import coord.client.blobs.blobs
import coord.client.boards.boards
import coord.client.bulk.bulk
import coord.client.cluster
import coord.client.deployments
import coord.client.history.history
import coord.client.journal
import coord.client.keys.leases
import coord.client.kv
import coord.client.limits
import coord.client.locks
import coord.client.mailboxes.mailboxes
import coord.client.output_types
import coord.client.primitives.barriers
import coord.client.primitives.elections
import coord.client.primitives.grants
import coord.client.primitives.groups
import coord.client.primitives.semaphores
import coord.client.runs.trees
import coord.client.schedules.schedules
import coord.client.sessions
import coord.client.tasks.queues
import coord.client.tasks.recovery.retrying
import coord.client.tasks.tasks
import coord.client.tasks.work
import coord.client.topics.topics
import coord.client.workers
import coord.client.workflows.workflows  # noqa: F401
from coord.client.client import Client

__all__ = ["Client"]
