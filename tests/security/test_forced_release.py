"""The audit log records who took a grant away from another user."""

from __future__ import annotations

from coord.pb import auth_pb2, lock_pb2
from tests.support.secured import secured_node
from tests.support.virtual_time import on_virtual_time

RELEASE = "/coord.v1.Locks/Release"


@on_virtual_time
async def test_only_the_release_of_another_users_lock_is_audited() -> None:
    async with secured_node() as node:
        ann, bob = await node.person("ann", "worker"), await node.person("bob", "operator")
        session_id = await ann.open_session()
        for sequence, (name, releaser) in enumerate([("own", ann), ("forced", bob)], 1):
            header = {"session_id": session_id, "sequence": sequence}
            acquire = lock_pb2.AcquireLockRequest(header=header, name=name)
            token = (await ann.call("/coord.v1.Locks/Acquire", acquire)).fencing_token
            await releaser.call(
                RELEASE, lock_pb2.ReleaseLockRequest(name=name, fencing_token=token)
            )
        log = await node.admin.call("/coord.v1.Auth/ListAudit", auth_pb2.ListAuditRequest())
        releases = [one for one in log.records if one.action == RELEASE[1:]]
        assert [(one.user, one.subject, one.outcome) for one in releases] == [
            ("bob", "forced", "done")
        ]
