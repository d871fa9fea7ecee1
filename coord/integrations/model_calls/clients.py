"""Copies of model clients whose calls are watched."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable
from typing import Any, Final, TypeVar

from agentnode import current_context
from agentnode.base.lost_hooks import warn_of_lost_hooks
from agentnode.base.spending import MAX_METERED_BUDGETS, metered_budgets
from coord.integrations.model_calls.budgets import Budgets, check_budgets, prices_of
from coord.integrations.model_calls.http import is_observable
from coord.integrations.model_calls.threads import caller
from coord.integrations.model_calls.watching import Role, Watch

_Client = TypeVar("_Client")

_GOOGLE_HTTP: Final = ("_httpx_client", "_async_httpx_client")


def metered(client: _Client, budget: Budgets = None) -> _Client:
    """Return a copy of a model client whose calls inside a handler are recorded, priced and charged
    to `budget`. Outside a handler, it behaves like the original, whose connections it shares.

    `client` is a blocking or async client of `openai`, `anthropic` or `google-genai`. `budget`
    names the budget that the tokens are charged to, or maps several names to prices. A request
    waits while a budget is spent. It is refused if a budget does not exist, or if it comes from a
    thread without a handler's context while handlers are running.

    Each request counts, including the client's own retries. One that is rejected is not charged,
    and one that is interrupted is charged an estimate. A rate-limit error is also an `Overloaded`,
    so the task waits without using up an attempt.
    """
    budgets = prices_of(check_budgets(budget))
    if len(metered_budgets) < MAX_METERED_BUDGETS:
        metered_budgets.update(budgets)
    warn_of_lost_hooks()  # a loss may be why a client is rejected below
    given: Any = client
    if is_observable(getattr(given, "_client", None)) and hasattr(given, "with_options"):
        return _watch_requests(given.copy(), budget)
    if hasattr(given, "aio") and hasattr(given, "_api_client"):
        return _google(given, budget)
    kind = client.__name__ if isinstance(client, type) else type(client).__name__
    raise TypeError(
        "metered takes a client of openai, anthropic or google-genai, such as AsyncOpenAI(), not"
        f" {'the class' if isinstance(client, type) else 'a'} {kind}. For a framework's model, use"
        " its adapter; for another client, use charge_usage"
    )


def _watched(function: Callable[..., Any], budget: Budgets) -> Callable[..., Any]:
    @functools.wraps(function)
    def blocking(*args: Any, **kwargs: Any) -> Any:
        with Watch(caller(has_budget=bool(budget)), Role.CLIENT, budget):
            return function(*args, **kwargs)

    @functools.wraps(function)
    async def asynchronous(*args: Any, **kwargs: Any) -> Any:
        with Watch(caller(has_budget=bool(budget)), Role.CLIENT, budget):
            return await function(*args, **kwargs)

    return asynchronous if inspect.iscoroutinefunction(inspect.unwrap(function)) else blocking


def _watch_requests(client: Any, budget: Budgets) -> Any:
    """Every call of an OpenAI or Anthropic client passes through `request`, which also retries."""
    copy = client.copy

    def metered_copy(**options: Any) -> Any:
        return _watch_requests(copy(**options), budget)

    client.request = _watched(client.request, budget)
    client.copy = client.with_options = metered_copy
    return client


def _google(client: Any, budget: Budgets) -> Any:
    """google-genai cannot copy a client. Its modules, such as `models`, share one API client."""
    api = client._api_client
    libraries: dict[str, Any] = {name: getattr(api, name, None) for name in _GOOGLE_HTTP}
    if api._use_google_auth_sync() or not all(map(is_observable, libraries.values())):
        raise TypeError(
            "metered cannot observe this google-genai client, because it does not use httpx, as"
            " with mutual TLS: use charge_usage instead"
        )
    kind = type(api)
    own_api = _view(
        api,
        # The Interactions API uses the HTTP clients directly.
        {
            name: _view(one, {}, send=_watched(type(one).send, budget))
            for name, one in libraries.items()
        },
        _request=_watched(kind._request, budget),
        _async_request=_watched(kind._async_request, budget),
        _use_aiohttp=lambda self: current_context() is None and kind._use_aiohttp(self),
    )
    names = [name for name in vars(client) if name != "_api_client"]
    modules = {
        name: type(one)(own_api)
        for name in names
        if getattr(one := getattr(client, name), "_api_client", None) is api
    }
    own = _view(client, {})
    own.__dict__ = {**vars(client), **modules, "_api_client": own_api}
    if "_interactions" in names:
        own._interactions = None  # it is created on first use
    return own


def _view(original: Any, values: dict[str, Any], **methods: Any) -> Any:
    """Return an object that shares the state of `original`, except for these values and methods.
    These classes close their connections when they are collected, which is left to the original."""
    members = {name: property(functools.partial(_constant, one)) for name, one in values.items()}
    kind = type(original)
    own = {"__module__": kind.__module__, "__del__": lambda _: None, "_original": original}
    view: Any = object.__new__(type(kind.__name__, (kind,), {**members, **methods, **own}))
    view.__dict__ = vars(original)
    return view


def _constant(value: object, _: object) -> object:
    return value
