"""Commands about named limits and about workers."""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass(slots=True)
class SetLimit:
    """Define a limit as a whole: what it lacks here, it does not have. What is in use, was
    spent or failed stays counted."""

    name: str
    slots: int | None = None
    has_rate: bool = False
    rate: int = 0
    period_ms: int = 0
    burst: int = 0  # 0: the default
    budget: int | None = None
    budget_period_ms: int = 0  # 0: the budget is for ever
    has_breaker: bool = False
    failures_permille: int = 0
    min_calls: int = 0
    open_ms: int = 0
    window_ms: int = 0
    by: str = ""  # the label of tasks that tells the keys of the limit apart; none: it has no keys


@dataclass(slots=True)
class DeleteLimit:
    """Tasks that name a limit which does not exist are not held by it."""

    name: str


@dataclass(slots=True)
class PauseLimit:
    """Let nothing through for so long; 0: go on. `only_key`: a value of the label that the limit
    goes by; None: the whole limit."""

    name: str
    for_ms: int
    only_key: str | None = None


@dataclass(slots=True)
class SetWorker:
    """Declare what the worker of the session offers, as a whole. No types: all of them."""

    types: tuple[str, ...] = ()
    labels: dict[str, str] = field(default_factory=dict)
    resources: dict[str, int] = field(default_factory=dict)
    slots: int | None = None  # None: as they were
    version: str = ""  # from level 8 on


@dataclass(slots=True)
class DrainWorker:
    """Hand a worker nothing more, or have it take part again."""

    session_id: int
    draining: bool
