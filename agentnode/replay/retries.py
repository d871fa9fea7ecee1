"""`ctx.retrying`: its policies, and the blocks to which they apply. See also `tries.py`."""

from __future__ import annotations

import math
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import KW_ONLY
from typing import Final, Literal, NamedTuple

from agentnode.base.durations import Duration, Share
from agentnode.errors import PermanentError
from agentnode.replay.run import Run
from coord.client import OnExhausted
from coord.client.durations import option_value
from coord.common.records import dataclass
from coord.common.task_options.table import OPTIONS

RETRYING_LEVEL: Final = 11
_FIELDS: Final = (
    *("max_attempts", "backoff_initial_ms", "backoff_multiplier_permille"),
    *("backoff_max_ms", "retry_jitter_permille"),
)
_JITTER_PERMILLE: Final = 200


@dataclass(frozen=True, slots=True)
class Retry:
    """A retry policy: the number of attempts and the backoff between them. 0 selects the cluster's
    default. See docs/guides/agents.md."""

    max_attempts: int = 0
    _: KW_ONLY
    backoff_initial_ms: Duration = 0
    backoff_multiplier_permille: int = 0
    backoff_max_ms: Duration = 0
    retry_jitter_permille: Share = 0
    max_lost_leases: int = 0
    on_exhausted: OnExhausted | Literal["dead", "pause", "ask"] = OnExhausted.DEAD


class Policy(NamedTuple):
    """The values of a `Retry`, with its defaults filled in."""

    max_attempts: int
    initial_ms: int
    multiplier_permille: int
    max_ms: int
    jitter_permille: int

    def backoff_ms(self, failures: int) -> float:
        """Return the pause after this many failed tries, without jitter."""
        doublings = (failures - 1) * math.log2(self.multiplier_permille / 1_000)
        return min(self.initial_ms * 2 ** min(doublings, 64), self.max_ms)


def policy_of(retry: Retry) -> Policy:
    """Return the policy for steps. Raises TypeError or ValueError for an invalid value."""
    if not isinstance(retry, Retry):
        raise TypeError(f"ctx.retrying takes a Retry, such as Retry(5), not {retry!r}")
    if retry.max_lost_leases or retry.on_exhausted not in (OnExhausted.DEAD, "dead"):
        raise ValueError(
            "max_lost_leases and on_exhausted apply to tasks, not to ctx.retrying: set them in"
            " @agent.task(retry=...)"
        )
    values = []
    for name in _FIELDS:
        option = next(one for one in OPTIONS if one.name == name)
        value = option_value(name, getattr(retry, name))
        if type(value) is not int or not (value == 0 or (option.min or 1) <= value <= option.max):
            raise ValueError(
                f"{name} must be 0 for the default, or from {option.min or 1} to {option.max}, not"
                f" {value!r}"
            )
        values.append(value or option.default or _JITTER_PERMILLE)
    policy = Policy(*values)
    if not retry.backoff_max_ms:  # as for tasks, the default maximum yields to the first delay
        return policy._replace(max_ms=max(policy.max_ms, policy.initial_ms))
    return policy


_current: ContextVar[tuple[Run, Policy] | None] = ContextVar("retrying", default=None)


@contextmanager
def retrying(run: Run, policy: Policy) -> Iterator[None]:
    """Apply a policy to the steps that the block makes."""
    claim = run.held.claim
    if claim.feature_level < RETRYING_LEVEL and claim.task_id != "local":
        raise PermanentError(
            f"ctx.retrying needs feature level {RETRYING_LEVEL}, and the cluster is below it:"
            " upgrade every node, run `coord cluster level raise`, and retry the task"
        )
    outer, of_handler = _current.get(), run.retrying
    _current.set((run, policy))  # not reset by token, since a coroutine may be closed elsewhere
    is_handler = threading.get_ident() == run.branches.thread
    if is_handler:
        run.retrying = policy
    try:
        yield
    finally:
        _current.set(outer)
        if is_handler:
            run.retrying = of_handler


def current_policy(run: Run) -> Policy | None:
    """Return the policy for a step that is made here. The threads of a pool do not inherit context
    variables, so they follow the block that the handler's own thread is in."""
    found = _current.get()
    return found[1] if found is not None and found[0] is run else run.retrying
