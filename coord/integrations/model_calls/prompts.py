"""What an HTTP request asks of a model."""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from agentnode.base.model_apis import body_of, model_call_in
from coord.integrations.model_calls.budgets import Tokens
from coord.integrations.model_calls.prices import ListPrices

_OUTPUT_LIMITS: Final = ("max_completion_tokens", "max_output_tokens", "max_tokens")

_CHARS_PER_TOKEN: Final = 4
_ATTACHMENT_CHARS: Final = 4_000  # a longer text without spaces is an encoded file
TYPICAL_OUTPUT_TOKENS: Final = 500


class Prompt(NamedTuple):
    """A request to a model. `estimate` is a guess at the tokens that it will be billed."""

    model: str
    estimate: Tokens
    service_tier: object = None
    is_background: bool = False  # the usage comes with a later request
    list_prices: ListPrices = ListPrices.ALL


def read_prompt(request: Any) -> tuple[Prompt, dict[str, Any]] | None:
    """Return what a POST request asks and its body, or None if it is no model call."""
    if (found := model_call_in(request)) is None:
        return None
    endpoint, model, body = found
    output = 0 if "embed" in endpoint.lower() else _output_estimate(body)
    estimate = Tokens(estimate_tokens(body), output)
    is_background = body.get("background") is True and not body.get("stream")
    tier = body.get("service_tier") or body.get("serviceTier")
    return Prompt(model, estimate, tier, is_background), body


def unlisted_prompt(request: Any) -> Prompt:
    """Describe a request that `read_prompt` does not recognize, but that has reported usage."""
    body = body_of(request)
    model = body.get("model") if isinstance(body, dict) else None
    name = model if isinstance(model, str) else ""
    return Prompt(name, Tokens(0, 0), list_prices=ListPrices.NONE)


def estimate_tokens(value: object) -> int:
    """Guess the tokens of the texts in JSON data."""
    chars, pending = 0, [value]
    while pending:
        one = pending.pop()
        if isinstance(one, str):
            is_file = len(one) > _ATTACHMENT_CHARS and one.isascii() and " " not in one
            chars += _ATTACHMENT_CHARS if is_file else len(one)
        elif isinstance(one, dict):
            pending += one.values()
        elif isinstance(one, list):
            pending += one
    return chars // _CHARS_PER_TOKEN + 1


def _output_estimate(body: dict[str, Any]) -> int:
    """A request's own limit is often far above what a model writes, so it only caps the guess."""
    limit = output_limit(body)
    return TYPICAL_OUTPUT_TOKENS if limit is None else min(limit, TYPICAL_OUTPUT_TOKENS)


def output_limit(body: dict[str, Any]) -> int | None:
    """Return the most tokens that a request lets the model write, if it says."""
    config = body.get("generationConfig")
    limits = [body.get(name) for name in _OUTPUT_LIMITS]
    limits.append(config.get("maxOutputTokens") if isinstance(config, dict) else None)
    return min([one for one in limits if type(one) is int and one >= 0], default=None)
