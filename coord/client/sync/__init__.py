"""The client for code without an event loop: the same names as in `coord.client`, blocking.

    with Client("127.0.0.1:7400") as client:
        client.tasks.submit("emails", b"...")

One background thread runs the async client's event loop; any number of threads may call.
`scripts/gen_sync_client` writes the modules from the async client, all but `loop` and `by_hand`.
"""

from typing import TYPE_CHECKING

from coord.client.sync.client import Client, LockGrant, LostSignal
from coord.moved import former_names

__all__ = ["Client", "LockGrant", "LostSignal"]

if not TYPE_CHECKING:  # type checkers would accept every name
    __getattr__ = former_names(__name__)
