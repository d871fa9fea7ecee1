"""Users, roles, tokens and the audit log. The client generates tokens and hashes passwords locally,
and sends only the hashes to be stored."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from dataclasses import replace

from coord.client.auth_types import (
    AuditPage,
    AuditRecord,
    Binding,
    CallerIdentity,
    NewToken,
    Role,
    Rule,
    TokenInfo,
    User,
)
from coord.client.context import ClientContext
from coord.client.durations import Duration, to_ms
from coord.client.name_lists import name_list
from coord.client.paging import PAGE_ROWS, Pager
from coord.client.transport.channel import ClientMethod
from coord.client.transport.errors import NotFoundError
from coord.client.types import ClaimedTask
from coord.pb import auth_pb2 as pb
from coord.pb import common_pb2
from coord.security.tokens import Token, TokenKind, new_token

_SERVICE = "/coord.v1.Auth/"
WHO_AM_I = ClientMethod(_SERVICE + "WhoAmI", pb.WhoAmIRequest, pb.WhoAmIResponse, alone=True)
LOGIN = ClientMethod(_SERVICE + "Login", pb.LoginRequest, pb.CreateTokenResponse, alone=True)
PUT_USER = ClientMethod(_SERVICE + "PutUser", pb.PutUserRequest, pb.PutUserResponse)
DELETE_USER = ClientMethod(_SERVICE + "DeleteUser", pb.DeleteUserRequest, pb.DeleteUserResponse)
LIST_USERS = ClientMethod(
    _SERVICE + "ListUsers", pb.ListUsersRequest, pb.ListUsersResponse, bulky=True
)
PUT_ROLE = ClientMethod(_SERVICE + "PutRole", pb.PutRoleRequest, pb.PutRoleResponse)
DELETE_ROLE = ClientMethod(_SERVICE + "DeleteRole", pb.DeleteRoleRequest, pb.DeleteRoleResponse)
LIST_ROLES = ClientMethod(
    _SERVICE + "ListRoles", pb.ListRolesRequest, pb.ListRolesResponse, bulky=True
)
CREATE_TOKEN = ClientMethod(_SERVICE + "CreateToken", pb.CreateTokenRequest, pb.CreateTokenResponse)
REVOKE_TOKEN = ClientMethod(_SERVICE + "RevokeToken", pb.RevokeTokenRequest, pb.RevokeTokenResponse)
LIST_TOKENS = ClientMethod(
    _SERVICE + "ListTokens", pb.ListTokensRequest, pb.ListTokensResponse, bulky=True
)
REVOKE_CERTIFICATE = ClientMethod(
    _SERVICE + "RevokeCertificate", pb.RevokeCertificateRequest, pb.RevokeCertificateResponse
)
LIST_AUDIT = ClientMethod(
    _SERVICE + "ListAudit", pb.ListAuditRequest, pb.ListAuditResponse, bulky=True
)


class Auth:
    """Manage users, roles and tokens in a secured cluster. Users can create and revoke their own
    tokens. Everything else requires the admin role in all namespaces."""

    def __init__(self, core: ClientContext) -> None:
        self._core = core

    async def whoami(self, *, timeout_ms: Duration | None = None) -> CallerIdentity:
        """Return the identity and roles of the caller."""
        reply = await self._core.read(WHO_AM_I, pb.WhoAmIRequest(), timeout_ms)
        return CallerIdentity(
            reply.user,
            reply.method,
            _bindings(reply.bindings),
            reply.token_id,
            reply.expires_unix_ms,
            tuple(reply.token_roles),
        )

    async def login(
        self, user: str, password: str, *, ttl_ms: Duration = 0, timeout_ms: Duration | None = None
    ) -> NewToken:
        """Exchange a user's password for a token that is valid for `ttl_ms` (0 means 12 hours).
        Raises UnauthenticatedError if the password is wrong."""
        drawn = new_token(TokenKind.ACCESS)
        request = pb.LoginRequest(
            user=user, password=password, secret_hash=drawn.secret_hash, ttl_ms=to_ms(ttl_ms)
        )
        return _made(self._core, drawn, await self._core.read(LOGIN, request, timeout_ms))

    # ---- users

    async def put_user(
        self,
        name: str,
        roles: Iterable[Binding | str] = (),
        *,
        password: str | None = None,
        disabled: bool = False,
        only_new: bool = False,
        expected_revision: int | None = None,
        force: bool = False,
        timeout_ms: Duration | None = None,
    ) -> User:
        """Create or update a user. `roles` replaces the user's roles, each written as `worker`,
        `worker@NAMESPACE` or `worker@*`. Omit `password` to keep the current one, or pass an empty
        string to remove it.

        Raises FailedPreconditionError if `only_new` is set and the user exists, or if
        `expected_revision` differs from the user's `mod_revision`, which indicates a concurrent
        update. An `expected_revision` of 0 requires that the user does not exist.

        The first role in a namespace gives it the keys that start with `NAMESPACE/`. If such keys
        already exist, this raises FailedPreconditionError unless `force` is set.
        """
        bindings = [_as_binding(role) for role in name_list("roles", roles)]
        hashed = await _hash_of(password)

        def build(header: common_pb2.RequestHeader) -> pb.PutUserRequest:
            return pb.PutUserRequest(
                header=header,
                name=name,
                bindings=[pb.Binding(role=b.role, namespace=b.namespace) for b in bindings],
                disabled=disabled,
                password_hash=hashed,
                only_new=only_new,
                expected_revision=expected_revision,
                force=force,
            )

        return _user((await self._core.write(PUT_USER, build, timeout_ms)).user)

    async def get_user(self, name: str, *, timeout_ms: Duration | None = None) -> User:
        """Return a user. Raises NotFoundError if the user does not exist."""
        request = pb.ListUsersRequest(after_name=name[:-1])  # which comes before the name
        pager = Pager(self._core, timeout_ms)
        async for reply in pager.pages(LIST_USERS, request, "users", after_name="name"):
            if found := next((user for user in reply.users if user.name >= name), None):
                if found.name == name:
                    return _user(found)
                break
        raise NotFoundError(f"user {name!r} not found", "USER_NOT_FOUND", {"user": name})

    async def list_users(
        self, *, limit: int | None = None, after: str = "", timeout_ms: Duration | None = None
    ) -> list[User]:
        """Return up to `limit` users sorted by name, starting after the name `after`."""
        request = pb.ListUsersRequest(after_name=after)
        pager = Pager(self._core, timeout_ms, limit or None)
        return await pager.collect(LIST_USERS, request, "users", _user, after_name="name")

    async def delete_user(self, name: str, *, timeout_ms: Duration | None = None) -> None:
        """Delete a user and all of the user's tokens. Raises NotFoundError if the user does not
        exist."""

        def build(header: common_pb2.RequestHeader) -> pb.DeleteUserRequest:
            return pb.DeleteUserRequest(header=header, name=name)

        await self._core.write(DELETE_USER, build, timeout_ms)

    # ---- roles

    async def put_role(
        self,
        name: str,
        rules: Iterable[Rule | str],
        *,
        expected_revision: int | None = None,
        timeout_ms: Duration | None = None,
    ) -> None:
        """Create a role or replace its rules. Rules are strings such as `submit queue:mail-*`; see
        `Rule.parse`. `expected_revision` works as in `put_user`."""
        parsed = [one for rule in name_list("rules", rules) for one in _as_rules(rule)]

        def build(header: common_pb2.RequestHeader) -> pb.PutRoleRequest:
            rows = [pb.Rule(verb=r.verb, thing=r.thing, first=r.first, end=r.end) for r in parsed]
            return pb.PutRoleRequest(
                header=header, name=name, rules=rows, expected_revision=expected_revision
            )

        await self._core.write(PUT_ROLE, build, timeout_ms)

    async def list_roles(self, *, timeout_ms: Duration | None = None) -> list[Role]:
        """Return all roles, including the built-in ones."""
        reply = await self._core.read(LIST_ROLES, pb.ListRolesRequest(), timeout_ms)
        return [
            Role(
                role.name,
                tuple(Rule(r.verb, r.thing, r.first, r.end) for r in role.rules),
                role.built_in,
                role.mod_revision,
            )
            for role in reply.roles
        ]

    async def delete_role(self, name: str, *, timeout_ms: Duration | None = None) -> None:
        """Delete a role that is no longer assigned to any user. Raises NotFoundError if the role
        does not exist."""

        def build(header: common_pb2.RequestHeader) -> pb.DeleteRoleRequest:
            return pb.DeleteRoleRequest(header=header, name=name)

        await self._core.write(DELETE_ROLE, build, timeout_ms)

    # ---- tokens

    async def create_token(
        self,
        user: str = "",
        *,
        ttl_ms: Duration = 0,
        roles: Iterable[str] = (),
        note: str = "",
        timeout_ms: Duration | None = None,
    ) -> NewToken:
        """Create a token for a user, by default the caller. The token expires after `ttl_ms`; with
        0 it is valid until revoked. Pass `roles` to restrict the token to what both the user and
        those roles allow."""
        narrowed = name_list("roles", roles)

        def fill(request: pb.CreateTokenRequest) -> None:
            request.user, request.ttl_ms, request.note = user, to_ms(ttl_ms), note
            request.roles.extend(narrowed)

        return await self._create(TokenKind.ACCESS, fill, timeout_ms)

    async def create_join_token(
        self, node_id: str, *, ttl_ms: Duration = 3_600_000, timeout_ms: Duration | None = None
    ) -> NewToken:
        """Create a single-use token that lets the node `node_id` join with `coord serve --join`."""

        def fill(request: pb.CreateTokenRequest) -> None:
            request.node_id, request.ttl_ms = node_id, to_ms(ttl_ms)

        return await self._create(TokenKind.JOIN, fill, timeout_ms)

    async def create_task_token(
        self,
        task: ClaimedTask,
        *,
        roles: Iterable[str] = (),
        timeout_ms: Duration | None = None,
    ) -> NewToken:
        """Create a token that is valid only for the current lease of a task. In an unsecured
        cluster its text is empty, which clients treat as no token."""
        if self._core.caller.discovery.access.security is None:
            return NewToken("")
        narrowed = name_list("roles", roles)

        def fill(request: pb.CreateTokenRequest) -> None:
            request.task_id, request.fencing_token = task.task_id, task.fencing_token
            request.roles.extend(narrowed)

        return await self._create(TokenKind.ACCESS, fill, timeout_ms)

    async def list_tokens(
        self,
        user: str = "",
        *,
        limit: int | None = None,
        after: str = "",
        timeout_ms: Duration | None = None,
    ) -> list[TokenInfo]:
        """Return up to `limit` tokens sorted by ID, starting after the ID `after`. An empty `user`
        lists the tokens of all users."""
        request = pb.ListTokensRequest(user=user, after_id=after)
        pager = Pager(self._core, timeout_ms, limit or None)
        return await pager.collect(LIST_TOKENS, request, "tokens", _token_info, after_id="id")

    async def revoke_token(self, token_id: str, *, timeout_ms: Duration | None = None) -> None:
        """Revoke a token immediately. Raises NotFoundError if the token does not exist."""

        def build(header: common_pb2.RequestHeader) -> pb.RevokeTokenRequest:
            return pb.RevokeTokenRequest(header=header, id=token_id)

        await self._core.write(REVOKE_TOKEN, build, timeout_ms)

    async def revoke_certificate(
        self, serial: str, *, until_unix_ms: int = 0, timeout_ms: Duration | None = None
    ) -> None:
        """Revoke a certificate. `serial` is hexadecimal, as printed by `openssl x509 -serial`.
        `until_unix_ms` is the certificate's expiry time; 0 means ten years from now."""

        def build(header: common_pb2.RequestHeader) -> pb.RevokeCertificateRequest:
            return pb.RevokeCertificateRequest(
                header=header, serial=serial, until_unix_ms=until_unix_ms
            )

        await self._core.write(REVOKE_CERTIFICATE, build, timeout_ms)

    # ---- the audit log

    async def audit(
        self, *, after: int = 0, limit: int = 1_000, timeout_ms: Duration | None = None
    ) -> AuditPage:
        """Return a page of the audit log, oldest first, starting after record number `after`."""
        request = pb.ListAuditRequest(after_number=after, limit=min(limit, PAGE_ROWS))
        reply = await self._core.read(LIST_AUDIT, request, timeout_ms)
        records = tuple(
            AuditRecord(
                one.number,
                one.unix_ms,
                one.principal,
                one.user,
                one.action,
                one.subject,
                one.outcome,
                one.times,
                one.hash,
            )
            for one in reply.records
        )
        return AuditPage(records, reply.previous_hash, reply.more, reply.last_number)

    async def _create(
        self,
        kind: TokenKind,
        fill: Callable[[pb.CreateTokenRequest], None],
        timeout_ms: Duration | None,
    ) -> NewToken:
        drawn = new_token(kind)

        def build(header: common_pb2.RequestHeader) -> pb.CreateTokenRequest:
            request = pb.CreateTokenRequest(header=header, secret_hash=drawn.secret_hash)
            fill(request)
            return request

        return _made(self._core, drawn, await self._core.write(CREATE_TOKEN, build, timeout_ms))


def _made(core: ClientContext, drawn: Token, reply: pb.CreateTokenResponse) -> NewToken:
    """Return a token that the cluster has accepted. The client knows the authorities by now."""
    discovery = core.caller.discovery
    endpoints = discovery.addresses if drawn.kind is TokenKind.JOIN else ()
    full = replace(drawn, fingerprint=discovery.access.fingerprint, endpoints=endpoints)
    return NewToken(full.text, reply.id, reply.expires_unix_ms)


async def _hash_of(password: str | None) -> str | None:
    """Return what the cluster stores of a password. None and an empty one have their meaning."""
    if not password:
        return password
    from coord.security.passwords import hash_password  # loads cryptography, which takes 60 ms

    return await asyncio.to_thread(hash_password, password)


def _as_binding(role: Binding | str) -> Binding:
    return role if isinstance(role, Binding) else Binding.parse(role)


def _as_rules(rule: Rule | str) -> tuple[Rule, ...]:
    return (rule,) if isinstance(rule, Rule) else Rule.parse(rule)


def _bindings(rows: Iterable[pb.Binding]) -> tuple[Binding, ...]:
    return tuple(Binding(row.role, row.namespace) for row in rows)


def _user(user: pb.User) -> User:
    return User(
        user.name,
        _bindings(user.bindings),
        user.disabled,
        user.has_password,
        user.create_revision,
        user.mod_revision,
    )


def _token_info(token: pb.Token) -> TokenInfo:
    return TokenInfo(
        token.id,
        token.kind,
        token.user,
        token.note,
        tuple(token.roles),
        token.created_unix_ms,
        token.expires_unix_ms,
        token.node_id,
        token.task_id,
    )
