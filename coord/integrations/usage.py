"""Token usage, prices and rate-limit errors of model clients, translated for the cluster.

The adapters use this module, and so can a handler that calls a model's client directly. It imports
none of the clients.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from agentnode import AsyncTaskContext, TaskContext, current_context
from coord.client.durations import Duration
from coord.integrations.model_calls.budgets import Budgets, Tokens, check_budgets, prices_of
from coord.integrations.model_calls.clients import metered
from coord.integrations.model_calls.errors import for_the_worker, overloaded
from coord.integrations.model_calls.prices import set_price
from coord.integrations.model_calls.reports import charge
from coord.integrations.model_calls.watching import Role, Watch

__all__ = [
    "Budgets",
    "Tokens",
    "charge_usage",
    "check_budgets",
    "metered",
    "overloaded",
    "rate_limits",
    "set_price",
]


def charge_usage(
    ctx: AsyncTaskContext | TaskContext,
    budget: Budgets,
    usage: object,
    *,
    model: str = "",
    provider: str = "",
    latency_ms: Duration | None = None,
) -> None:
    """Record a model call with its price, and charge it to `budget` unless that is None. Call this
    in the step that made the call, so that a replay does not count it again.

    `usage` is the response of a client or framework, or only its usage, as an object or a
    dictionary. A usage does not name its model, so pass `model` with it. `provider` selects the
    price list; the default is the host that `rate_limits` has seen, or else the model's maker.
    `latency_ms` defaults to the time since the step
    began, or since its previous call.

    If `usage` is None or reports no tokens, the call is unpriced, nothing is charged, and the
    task's estimate stands. A usage with unknown token counts is unpriced too. Charges are rounded
    up. A call that a `metered` client has recorded is not recorded again, and is charged only to
    budgets that the client does not name.
    """
    charge(ctx, prices_of(check_budgets(budget)), usage, model, provider, latency_ms)


@contextmanager
def rate_limits() -> Iterator[None]:
    """Raise `Overloaded` in place of any rate-limit error that leaves the block. The task then
    frees its worker, and is retried after the provider's retry-after without using up an attempt.
    A request that is too large for the rate limit raises `PermanentError`.

    Requests in the block that are rejected or interrupted are recorded as such. Those that succeed
    are left to `charge_usage`.
    """
    try:
        with Watch(current_context(), Role.FAILURES):
            yield
    except Exception as error:
        if (translated := for_the_worker(error)) is None:
            raise
        raise translated from error
