"""The blocking client, for synchronous code. It has the same API as `coord.client`.

    with Client("127.0.0.1:7400") as client:
        client.tasks.submit("emails", b"...")

The client is thread-safe. It runs the async client's event loop in one background thread.
`scripts/gen_sync_client` generates this package's modules, except `loop` and `by_hand`.
"""

import coord.client.preloaded  # noqa: F401 - no call waits for an import on the loop's thread
from coord.client.sync.client import Board, Client, HeldLease, LockGrant, LostSignal, Watch

__all__ = ["Board", "Client", "HeldLease", "LockGrant", "LostSignal", "Watch"]
