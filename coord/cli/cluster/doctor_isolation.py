"""Which users lose access to other namespaces' keys and blobs when the feature level is raised."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

lazy from coord.client.auth_types import User

_ALL: Final = "*"
_WRITERS: Final = frozenset({"worker", "operator", "admin"})
_READERS: Final = _WRITERS | {"reader", "submitter"}


def losing_access(users: Sequence[User]) -> Iterator[tuple[str, list[str]]]:
    """Yield each user who reads or writes a namespace's keys only through a built-in role in the
    default namespace, with those namespaces. Custom roles are not examined."""
    named = {one.namespace for user in users for one in user.bindings} - {"", _ALL}
    for user in users:
        lost: set[str] = set()
        for roles in _READERS, _WRITERS:
            held_in = {one.namespace for one in user.bindings if one.role in roles}
            if "" in held_in and _ALL not in held_in:
                lost |= named - held_in
        if lost:
            yield user.name, sorted(lost)
