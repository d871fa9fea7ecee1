"""What gRPC accepts as metadata. A call on a stream has its metadata in a message, where any text
fits, but a follower forwards it as real metadata."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from coord.node.runtime import errors

_KEY: Final = re.compile(r"[0-9a-z_.-]+")


def check_forwardable(metadata: Iterable[tuple[str, str | bytes]]) -> None:
    """Raise CallError for a key or a text value that gRPC would not send."""
    for key, value in metadata:
        if isinstance(value, bytes):
            continue
        is_ascii = value.isascii() and value.isprintable()
        if not (is_ascii and _KEY.fullmatch(key)) or key.endswith("-bin"):
            raise errors.invalid(
                f"metadata {key[:64]!r} cannot be forwarded: it needs a lowercase key and a value"
                " in printable ASCII",
                "metadata",
            )
