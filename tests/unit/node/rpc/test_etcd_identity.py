"""The request ID in the metadata of an etcd call."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from coord.node.rpc.etcd.kv import identity_in
from coord.node.runtime.errors import CallError


@pytest.mark.parametrize("key", ["coord-session", "coord-sequence", "coord-acked-below"])
def test_a_number_that_no_log_entry_can_hold_is_refused(key: str) -> None:
    """It would fail the whole entry, and so the requests of other callers."""
    metadata = {"coord-session": "1", key: str(1 << 64)}
    with pytest.raises(CallError):
        identity_in(SimpleNamespace(metadata=metadata))
