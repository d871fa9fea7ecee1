"""Replaces the secrets of the environment in JSON data with the names of their variables."""

from __future__ import annotations

import json
import os
import re
from typing import Any

from coord.client.serializer.environment import secret_variables


def redacted(data: Any) -> list[Any] | None:
    """Return the JSON text of some data in parts, or None if it has no secret. Every other part
    stands for one: the name of its variable, and how often it was escaped."""
    text = json.dumps(data)
    # A model is stored as JSON inside a string, so its texts are escaped twice.
    forms = {
        form: [name, depth]
        for name, secret in secret_variables().items()
        for depth in (2, 1)
        if (form := _escaped(secret, depth)) in text
    }
    if not forms:
        return None
    pattern = "|".join(map(re.escape, sorted(forms, key=len, reverse=True)))
    return [forms[one] if at % 2 else one for at, one in enumerate(re.split(f"({pattern})", text))]


def with_secrets(parts: list[Any]) -> Any:
    """Return redacted data with the present values of its variables. Raises LookupError if one is
    not set."""
    for name, _ in parts[1::2]:
        if name not in os.environ:
            raise LookupError(f"the environment variable {name} is not set")
    texts = (
        one if type(one) is str else _escaped(os.environ[one[0]].strip(), one[1]) for one in parts
    )
    return json.loads("".join(texts))


def _escaped(text: str, depth: int) -> str:
    for _ in range(depth):
        text = json.dumps(text)[1:-1]
    return text
