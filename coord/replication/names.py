"""The syntax of node names and addresses, in configurations and in membership changes."""

from __future__ import annotations

import re

NAME_RULE = "1 to 64 letters, digits, '.', '_' or '-', beginning with a letter or a digit"
ADDRESS_RULE = "host:port, port 1 to 65535"
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")
_ADDRESS = re.compile(r"(?P<host>\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._-]{1,253}):(?P<port>\d{1,5})")


def checked_name(value: str) -> str:
    """Return the name. Raises ValueError if it is malformed."""
    if not _NAME.fullmatch(value):
        raise ValueError("not a valid name")
    return value


def checked_address(value: str) -> str:
    """Return the address. Raises ValueError if it is malformed."""
    found = _ADDRESS.fullmatch(value)
    if not found or not 1 <= int(found["port"]) <= 65_535:
        raise ValueError("not a valid address")
    return value
