"""The method table of a node."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from coord.node.codec.locks import LockKind
from coord.node.rpc.methods import UnservedMethodError, method_table
from coord.node.rpc.server import SERVICES
from coord.node.rpc.services.locks import LockService


async def test_a_command_is_served_by_its_row_unless_a_service_has_the_method() -> None:
    backend = Mock()
    services = [make(backend) for make in SERVICES]
    (locks,) = [one for one in services if isinstance(one, LockService)]
    methods = method_table(backend, services)
    acquire = methods["/coord.v1.Locks/Acquire"].handler
    assert (acquire.func, acquire.args) == (locks.acquire, (LockKind.ACQUIRE_LOCK,))
    release, call = methods["/coord.v1.Locks/Release"], Mock()
    assert (release.writes, release.needs, release.public) == (True, None, False)
    release.handler(call)
    backend.write.assert_called_once_with(LockKind.RELEASE_LOCK, call)


async def test_a_method_that_nothing_serves_is_reported() -> None:
    backend = Mock()
    services = [make(backend) for make in SERVICES if make is not LockService]
    unserved = "nothing serves " + ", ".join(
        f"/coord.v1.Locks/{name}" for name in ("AwaitLoss", "Explain", "Get", "List", "Observe:")
    )
    with pytest.raises(UnservedMethodError, match=unserved):
        method_table(backend, services)
