"""The commands and questions of core scenarios about identity, by their words.

as=user:ann as=token:k5 as=internal   on whose behalf a request is made, as it stands in the log
roles=reader,worker:team,admin:*      roles of a user, with their namespaces
rules=read:key:a:b,work:queue         verb, thing, first name and end of what a role allows
secret=TEXT                           what the token has as its secret"""

from __future__ import annotations

from hashlib import sha256
from typing import Any

from coord.core.auth.audit import RecordAudit
from coord.core.auth.queries import list_audit, list_tokens, list_users, principal_of_secret
from coord.core.auth.records import AuditNote, Binding, Rule
from coord.core.auth.tokens import CreateToken, RevokeCertificate, RevokeToken, UseJoinToken
from coord.core.auth.users import Bootstrap, DeleteRole, DeleteUser, PutRole, PutUser
from coord.core.base.access import ANONYMOUS, INTERNAL, Principal, Span
from coord.core.state import State
from coord.core.tasks.commands.queues import SetNamespaceQuota
from coord.core.tasks.queries import namespace_use

Args = dict[str, str]


def hash_of(secret: str) -> bytes:
    return sha256(secret.encode()).digest()


def principal_named(text: str) -> Principal:
    if not text:
        return ANONYMOUS
    kind, _, name = text.partition(":")
    return INTERNAL if kind == "internal" else Principal(kind, name)


def _parts(a: Args, key: str) -> list[str]:
    return [part for part in a.get(key, "").split(",") if part]


def _user(a: Args) -> PutUser:
    bindings = []
    for part in _parts(a, "roles"):
        role, _, namespace = part.partition(":")
        bindings.append(Binding(role, namespace))
    password = a.get("password")
    password_hash = f"$argon2id${password}" if password else password
    return PutUser(
        a["user"], tuple(bindings), "disabled" in a, password_hash, "new" in a, _expected(a)
    )


def _expected(a: Args) -> int | None:
    return int(a["expected"]) if "expected" in a else None


def _role(a: Args) -> PutRole:
    rules = []
    for part in _parts(a, "rules"):
        verb, thing, *names = part.split(":")
        first, end = (*names, "", "")[:2]
        rules.append(Rule(verb, thing, Span(first.encode(), end.encode() or None)))
    return PutRole(a["role"], tuple(rules), _expected(a))


def _token(a: Args) -> CreateToken:
    return CreateToken(
        hash_of(a["secret"]),
        a.get("user", ""),
        int(a.get("ttl", "0")),
        a.get("note", ""),
        tuple(_parts(a, "roles")),
        a.get("node", ""),
        a.get("task", ""),
        int(a.get("token", "0")),
        "login" in a,
    )


def _note(a: Args) -> RecordAudit:
    note = AuditNote(
        a.get("who", "user:eve"), "", a["action"], a.get("subject", ""), a.get("outcome", "done")
    )
    return RecordAudit((note._replace(times=int(a.get("times", "1"))),))


IDENTITY: dict[str, Any] = {
    "set-namespace": lambda a: SetNamespaceQuota(
        a["name"], int(a.get("tasks", "0")), int(a.get("bytes", "0"))
    ),
    "bootstrap": lambda a: Bootstrap(hash_of(a["secret"])),
    "user": _user,
    "delete-user": lambda a: DeleteUser(a["user"]),
    "role": _role,
    "delete-role": lambda a: DeleteRole(a["role"]),
    "token": _token,
    "revoke-token": lambda a: RevokeToken(a["id"]),
    "join": lambda a: UseJoinToken(hash_of(a["secret"]), a["node"], hash_of(a["key"])),
    "revoke-certificate": lambda a: RevokeCertificate(a["serial"], int(a.get("until", "0"))),
    "note": _note,
}


def show_users(state: State, a: Args) -> list[str]:
    return [
        f"{user.name} {','.join(f'{role}:{namespace}' for role, namespace in user.bindings)}"
        f"{' disabled' if user.disabled else ''}{' password' if user.password_hash else ''}"
        for user in list_users(state)[0]
    ] or ["none"]


def show_tokens(state: State, a: Args) -> list[str]:
    return [
        f"{one.token_id} {one.kind} user={one.user} expires={one.expires_wall_ms}"
        f" roles={','.join(one.roles)}"
        for one in list_tokens(state, a.get("user", ""))[0]
    ] or ["none"]


def show_audit(state: State, a: Args) -> list[str]:
    return [
        f"{one.number} {one.principal}({one.user}) {one.action} {one.subject!r} {one.outcome}"
        f"{f' x{one.times}' if one.times > 1 else ''}"
        for one in list_audit(state, int(a.get("after", "0")))[0]
    ] or ["none"]


def who_has(state: State, a: Args) -> list[str]:
    """Whom a secret stands for."""
    principal = principal_of_secret(state, hash_of(a["secret"]), int(a.get("wall", "0")))
    return ["nobody" if principal is None else ":".join(principal)]


def show_namespace(state: State, a: Args) -> list[str]:
    (tasks, size), quota = namespace_use(state, a.get("ns", ""))
    return [f"tasks={tasks}/{quota[0]} bytes={size}/{quota[1]}"]
