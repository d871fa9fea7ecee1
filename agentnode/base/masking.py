"""The secrets of the worker's environment that are kept out of errors, output and files.

`is_secret` guesses from a variable's name, so only values that are long enough to be keys count."""

from __future__ import annotations

import json
import os
import re
from typing import Final
from urllib.parse import quote

from coord.client.serializer.environment import secret_variables

PUBLIC_VARIABLE: Final = "AGENTNODE_PUBLIC_VARIABLES"
MIN_CHARS: Final = 20

# It has no user and no query, and nothing in its path is as long as a key.
_PLAIN_URL: Final = re.compile(r"[a-z][a-z\d+.-]*://[^\s/?#@]*(?!.*[\w-]{20})[^\s?#@]*", re.I)


def private_variables() -> dict[str, str]:
    """Return the secrets of the environment by name, except those that the operator exempts."""
    public = os.environ.get(PUBLIC_VARIABLE, "").replace(",", " ").split()
    return {name: value for name, value in secret_variables().items() if name not in public}


def is_protected(secret: str) -> bool:
    """Return whether the value of one of the `private_variables` must not be stored."""
    return len(secret) >= MIN_CHARS and not _PLAIN_URL.fullmatch(secret)


class Masks:
    """Replaces each protected secret with `[secret NAME]`, also in its URL and JSON encodings."""

    def __init__(self) -> None:
        forms = {
            form: name
            for name, value in sorted(private_variables().items())
            if is_protected(value)
            for form in (value, json.dumps(value)[1:-1], quote(os.fsencode(value), safe=""))
        }
        self._forms = sorted(forms.items(), key=lambda one: -len(one[0]))  # one may contain another

    def __bool__(self) -> bool:
        return bool(self._forms)

    def names_in(self, text: str) -> list[str]:
        """Return the variables whose values are in a text."""
        return sorted({name for form, name in self._forms if form in text})

    def apply(self, text: str) -> str:
        for form, name in self._forms:
            text = text.replace(form, f"[secret {name}]")
        return text

    def around_gap(self, head: str, tail: str) -> tuple[str, str]:
        """Mask two parts of a text, and remove what may belong to a secret between them."""
        head, tail = self.apply(head).rstrip("\ufffd"), self.apply(tail).lstrip("\ufffd")
        sizes = [(form, size) for form, _ in self._forms for size in range(1, len(form))]
        begun = max([size for form, size in sizes if head.endswith(form[:size])], default=0)
        ended = max([size for form, size in sizes if tail.startswith(form[-size:])], default=0)
        return head[: len(head) - begun], tail[ended:]


def masked(text: str) -> str:
    """Return a text without the protected secrets."""
    return text if len(text) < MIN_CHARS else Masks().apply(text)
