"""The refusals of the auth domain, and their texts."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from coord.common.advice import cited
from coord.core.base.authors import TASK_TOKEN
from coord.core.base.refusal import Reason, Rejected, refuse
from coord.core.base.sentences import Case, Sentence, Values

_ISOLATED: Final = "isolated_namespace"


def user_not_found(name: str) -> Rejected:
    return refuse(Reason.USER_NOT_FOUND, ("user", name))


def user_exists(name: str) -> Rejected:
    return refuse(Reason.USER_EXISTS, ("user", name))


def role_not_found(name: str) -> Rejected:
    return refuse(Reason.ROLE_NOT_FOUND, ("role", name))


def role_in_use(name: str, user: str) -> Rejected:
    return refuse(Reason.ROLE_IN_USE, ("role", name), ("user", user))


def changed_meanwhile(thing: str, name: str, mod_revision: int, expected: int) -> Rejected:
    """Return the refusal of a change to a `thing` ("user" or "role") that others have changed."""
    return refuse(
        Reason.CHANGED_MEANWHILE,
        ("expected", str(expected)),
        ("mod_revision", str(mod_revision)),
        ("name", name),
        ("thing", thing),
    )


def token_not_found(token_id: str) -> Rejected:
    return refuse(Reason.TOKEN_NOT_FOUND, ("token_id", token_id))


def secret_used() -> Rejected:
    """Return the refusal of a secret that another token has, or had."""
    return refuse(Reason.INVALID_ARGUMENT, ("field", "secret_hash"), ("of", "used_secret"))


def join_refused(why: str, node_id: str) -> Rejected:
    """Return the refusal of a join token. `why`: "unknown_join_token", "used_join_token" or
    "join_token_of_another_node"."""
    return refuse(Reason.UNAUTHENTICATED, ("node_id", node_id), ("of", why))


def last_admin(user: str) -> Rejected:
    return refuse(Reason.LAST_ADMIN, ("user", user))


def namespace_has_keys(namespace: str) -> Rejected:
    return refuse(Reason.NAMESPACE_HAS_KEYS, ("namespace", namespace))


def isolated(denial: Rejected, owner: str) -> Rejected:
    """Add to a denial that the keys or blobs belong to the isolated namespace `owner`."""
    return refuse(denial.reason, *sorted([*denial.metadata, ("of", _ISOLATED), ("owner", owner)]))


def _unauthenticated(values: Values) -> str:
    return (
        "the credentials are unknown, expired or revoked: log in again, or ask an administrator "
        "for a token"
    )


def _unknown_join_token(values: Values) -> str:
    create = cited("coord token create", ("--node", values["node_id"]))
    return f"the join token is unknown, expired or revoked: create a new one with {create}"


def _used_join_token(values: Values) -> str:
    create = cited("coord token create", ("--node", values["node_id"]))
    return (
        f"the join token was already used with another key: create a new one with {create},"
        " and revoke the certificate that was issued for this one"
    )


def _join_token_of_another_node(values: Values) -> str:
    return (
        f"the join token was not issued for node {values['node_id']!r}: each token admits one "
        "specific node"
    )


_OBJECTS: Final = {
    "queue": "this queue",
    "key": "these keys",
    "lock": "this lock",
    "topic": "this topic",
    "limit": "this limit",
    "board": "this board",
    "worker": "this worker",
    "schedule": "this schedule",
    "session": "this session",
    "workflow": "this workflow",
    "cluster": "the cluster",
    "security": "users, roles and tokens",
    "backup": "backups",
}
_IN_NAMESPACES: Final = frozenset(
    {"queue", "topic", "board", "lock", "limit", "schedule", "worker", "session"}
)
_PREPOSITIONS: Final = {"submit": "submit to", "work": "work on"}


def _permission_denied(values: Values) -> str:
    verb, thing, namespace = values["verb"], values["thing"], values["namespace"]
    who = f"user {values['user']!r}" if values["user"] else "the node"
    what = f"{who} may not {_PREPOSITIONS.get(verb, verb)} {_OBJECTS[thing]}"
    ask = "ask an administrator for a role that allows this"
    if thing == "key" and namespace:
        return (
            f"{what}: roles in namespace {namespace!r} only cover keys that start with "
            f"{namespace + '/'!r}; {ask}"
        )
    if namespace:
        return f"{what} in namespace {namespace!r}: {ask}"
    if thing in _IN_NAMESPACES:
        return (
            f"{what} in the default namespace: if your roles are in another namespace, select it "
            f"with --namespace or COORD_NAMESPACE; otherwise {ask}"
        )
    return f"{what}: {ask}"


def _isolated(values: Values) -> str:
    owner = values["owner"]
    return (
        f"user {values['user']!r} may not {values['verb']} the blobs of namespace {owner!r} or "
        f"keys that start with {owner + '/'!r}, because a built-in role in the default namespace "
        "does not cover them: request only other keys, or ask an administrator for a role in that "
        "namespace or in all"
    )


def _namespace_has_keys(values: Values) -> str:
    namespace = values["namespace"]
    return (
        f"keys that start with {namespace + '/'!r} already exist. The first role in namespace "
        f"{namespace!r} gives them to that namespace, and takes them from the built-in roles of "
        "the default namespace: choose another name, or confirm with --yes or `force`"
    )


def _task_token(values: Values) -> str:
    return (
        f"a task's token cannot create {values['what'].replace('_', ' ')}, which would outlive the "
        "task: use the credentials of a worker or another user"
    )


def _foreign_lease(values: Values) -> str:
    return f"lease {values['lease']} belongs to another user: grant a lease of your own"


def _foreign_namespace(values: Values) -> str:
    where = f"namespace {values['namespace']!r}" if values["namespace"] else "the default namespace"
    return (
        f"user {values['user']!r} may not change blobs in {where}: select your own with "
        "--namespace, or ask an administrator for a role there that allows more than reading"
    )


def _user_not_found(values: Values) -> str:
    if not values["user"]:
        return "no user was specified, and the caller is not a user"
    return f"user {values['user']!r} does not exist"


def _user_exists(values: Values) -> str:
    return f"user {values['user']!r} already exists"


def _role_not_found(values: Values) -> str:
    return f"role {values['role']!r} does not exist: list the roles with `coord role list`"


def _role_in_use(values: Values) -> str:
    return (
        f"role {values['role']!r} is still assigned to user {values['user']!r}: remove it from "
        "the user first"
    )


def _changed_meanwhile(values: Values) -> str:
    what = f"{values['thing']} {values['name']!r}"
    if values["mod_revision"] == "0":
        return f"{what} no longer exists: it was deleted concurrently"
    if values["expected"] == "0":
        return f"{what} already exists: load it before you modify it"
    return f"{what} was modified concurrently: reload it and retry"


def _token_not_found(values: Values) -> str:
    return f"token {values['token_id']!r} does not exist"


def _used_secret(values: Values) -> str:
    return "this secret was already used for another token: generate a new one"


def _last_admin(values: Values) -> str:
    return (
        f"{values['user']!r} is the last administrator: first give another user the admin role in "
        "all namespaces, and a password or a token that does not expire"
    )


SENTENCES: Final[Mapping[Case, Sentence]] = {
    Reason.UNAUTHENTICATED: _unauthenticated,
    (Reason.UNAUTHENTICATED, "unknown_join_token"): _unknown_join_token,
    (Reason.UNAUTHENTICATED, "used_join_token"): _used_join_token,
    (Reason.UNAUTHENTICATED, "join_token_of_another_node"): _join_token_of_another_node,
    Reason.PERMISSION_DENIED: _permission_denied,
    (Reason.PERMISSION_DENIED, TASK_TOKEN): _task_token,
    (Reason.PERMISSION_DENIED, "foreign_lease"): _foreign_lease,
    (Reason.PERMISSION_DENIED, "foreign_namespace"): _foreign_namespace,
    (Reason.PERMISSION_DENIED, _ISOLATED): _isolated,
    Reason.NAMESPACE_HAS_KEYS: _namespace_has_keys,
    Reason.USER_NOT_FOUND: _user_not_found,
    Reason.USER_EXISTS: _user_exists,
    Reason.ROLE_NOT_FOUND: _role_not_found,
    Reason.ROLE_IN_USE: _role_in_use,
    Reason.CHANGED_MEANWHILE: _changed_meanwhile,
    Reason.TOKEN_NOT_FOUND: _token_not_found,
    (Reason.INVALID_ARGUMENT, "used_secret"): _used_secret,
    Reason.LAST_ADMIN: _last_admin,
}
