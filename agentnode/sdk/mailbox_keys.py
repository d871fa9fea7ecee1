"""The labels and the tenant of a mailbox agent, from its mailbox's name or from its state."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final, cast

from agentnode.handler.registry import StateKeys
from agentnode.sdk.keys import ArgumentKey
from agentnode.sdk.options import FunctionOptions, spec_of
from agentnode.sdk.signature import TaskSignature
from coord.client.serializer.annotations import signature_of
from coord.workflow.forms import MAX_NAME_BYTES

_PARTS: Final = ("mailbox.key", "mailbox.tenant")


def with_name_parts(options: FunctionOptions, function: Callable[..., Any]) -> FunctionOptions:
    """Replace keys such as `key("mailbox.key")` with the values that the cluster fills in. A
    parameter named `mailbox` takes precedence."""
    if not callable(function) or "mailbox" in signature_of(function).parameters:
        return options
    found: dict[str, Any] = {**options}
    if isinstance(found.get("labels"), Mapping):
        found["labels"] = {name: _part(one) or one for name, one in found["labels"].items()}
    for name in ("fairness", "fairness_key"):
        if part := _part(found.get(name)):
            del found[name]
            found["fairness_key"] = part
    return cast("FunctionOptions", found)


def _part(source: object) -> str:
    if not isinstance(source, ArgumentKey) or source.path.partition(".")[0] != "mailbox":
        return ""
    if source.path not in _PARTS:
        raise TypeError(
            f'key("{source.path}") is not a part of a mailbox\'s name: for "chat/acme/7", '
            'key("mailbox.key") is "acme/7" and key("mailbox.tenant") is "acme"'
        )
    return "$" + source.path


def state_keys(signature: TaskSignature, options: Mapping[str, Any]) -> StateKeys | None:
    """Return the function that computes labels and tenant from the arguments of `ctx.restart`, or
    None if neither depends on the state or the name."""
    used = {name: options[name] for name in ("queue", "labels", "fairness_key") if name in options}
    values = [*(used.get("labels") or {}).values(), used.get("fairness_key", "")]
    is_fixed = all(isinstance(one, str) and one[1:] not in _PARTS for one in values)
    return None if is_fixed else partial(_keys_of, signature, used)


def _keys_of(
    signature: TaskSignature,
    options: Mapping[str, Any],
    args: Sequence[object],
    kwargs: Mapping[str, object],
) -> tuple[dict[str, str], str]:
    spec = spec_of(options, b"", signature.given(args, kwargs))
    labels = dict(spec.labels or {})
    for value in (*labels.values(), spec.fairness_key):
        if len(value.encode()) > MAX_NAME_BYTES or re.search("[\x00-\x1f\x7f]", value):
            raise ValueError(
                f"{value[:40]!r} exceeds {MAX_NAME_BYTES} bytes or has a control character"
            )
    return labels, spec.fairness_key
