"""The largest requests about identity."""

from __future__ import annotations

from typing import Any

from bench.bounds.world import World
from coord.core.base.limits import LIMITS
from coord.node.codec.auth import AuthKind
from coord.pb import auth_pb2 as pb


def delete_user(world: World, n: int) -> Any:
    """Return the deletion of a user who has as many tokens as one may have."""
    name = f"user{n}"
    world.run(AuthKind.PUT_USER, pb.PutUserRequest(name=name))
    for number in range(LIMITS.max_tokens_per_user):
        secret_hash = f"{n}-{number}".encode().ljust(32)
        request = pb.CreateTokenRequest(secret_hash=secret_hash, user=name, ttl_ms=3_600_000)
        world.run(AuthKind.CREATE_TOKEN, request)
    return pb.DeleteUserRequest(name=name)


def put_role(world: World, n: int) -> Any:
    """Return a role with as many rules as it may have."""
    rules = [
        pb.Rule(verb="read", thing="key", first=b"%04d" % number, end=b"%04d/" % number)
        for number in range(LIMITS.max_rules_per_role)
    ]
    return pb.PutRoleRequest(name=f"role{n}", rules=rules)


def record_audit(world: World, n: int) -> Any:
    """Return as many notes of a node as it may write at once."""
    notes = [
        pb.AuditNote(principal="node:n1", action="a" * 200, subject="s" * 200, outcome="done")
        for _ in range(LIMITS.max_audit_notes)
    ]
    return pb.RecordAuditRequest(notes=notes)
