"""Worker settings, validated on construction."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field

from agentnode.base.durations import to_ms
from coord.common.records import dataclass

# The longest that an event loop with other tasks on it may be silent: so many leases, and at least
# so long.
SILENT_LEASES = 2
SILENT_S = 30.0
DEFAULT_LEASE_TTL_MS = 15_000
DEFAULT_DRAIN_TIMEOUT_MS = 30_000
DEFAULT_STOP_TIMEOUT_MS = 300_000


@dataclass(frozen=True, slots=True)
class WorkerConfig:
    """The queues that a worker serves, and its settings. Durations are milliseconds or a
    `timedelta`. An invalid field raises a ValueError that names it."""

    queues: tuple[str, ...]
    slots: int = 1
    name: str = "worker"
    labels: Mapping[str, str] = field(default_factory=dict)
    # The resources that tasks can reserve on this worker, in whole units: {"gpu": 1}.
    resources: Mapping[str, int] = field(default_factory=dict)
    lease_ttl_ms: int = DEFAULT_LEASE_TTL_MS
    # How long handlers may run after a stop signal before they are cancelled and their tasks
    # released.
    drain_timeout_ms: int = DEFAULT_DRAIN_TIMEOUT_MS
    # How long a cancelled handler has to clean up.
    cancel_grace_ms: int = 2_000
    # The longest that a checkpoint waits for the next heartbeat.
    checkpoint_delay_ms: int = 1_000
    # How long to wait for the cluster at startup. Once connected, a worker retries indefinitely.
    connect_timeout_ms: int = 30_000
    # Exit, so that a supervisor can restart the worker, after all slots have been stuck for this
    # long. 0 means never.
    restart_stuck_after_ms: int = 0
    # How long a lock or a workspace waits for the threads and commands of interrupted steps.
    stop_timeout_ms: int = DEFAULT_STOP_TIMEOUT_MS

    def __post_init__(self) -> None:
        if isinstance(self.queues, str) and len(self.queues) > 1:
            raise ValueError(f"queues: must be a list of names, such as [{self.queues!r}]")
        if not self.queues or not all(self.queues):
            raise ValueError("queues: specify at least one queue, as in --queues a,b")
        if not isinstance(self.resources, Mapping):
            raise TypeError(f"resources: must map names to amounts, not {self.resources!r}")
        for name, low, high in (
            ("slots", 1, 10_000),
            ("lease_ttl_ms", 100, 86_400_000),
            ("drain_timeout_ms", 0, 86_400_000),
            ("cancel_grace_ms", 0, 600_000),
            ("checkpoint_delay_ms", 0, 600_000),
            ("connect_timeout_ms", 0, 86_400_000),
            ("restart_stuck_after_ms", 0, 86_400_000),
            ("stop_timeout_ms", 0, 86_400_000),
        ):
            value = to_ms(getattr(self, name))
            object.__setattr__(self, name, value)
            if not low <= value <= high:
                raise ValueError(f"{name}: must be {low} to {high}, not {value}")
