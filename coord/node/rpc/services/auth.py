"""coord.v1.Auth: users, roles, tokens and the audit log, and who a caller is."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import Final

from coord.core.auth import queries
from coord.core.base.access import ALL_NAMES, INTERNAL, TOKEN, Needs, Span, Thing, by_password
from coord.core.state import State
from coord.node.codec.auth import (
    AuthKind,
    audit_message,
    bindings_message,
    role_message,
    token_message,
    user_message,
)
from coord.node.rpc.authentication import token_expiry_ms
from coord.node.rpc.call import Call, Caller, Handler, Method, Route, read_method
from coord.node.rpc.needs import ANYBODY, reads
from coord.node.rpc.own_commands import PATHS
from coord.node.rpc.paging import MAX_PAGE_BYTES
from coord.node.rpc.services.context import Backend
from coord.node.rpc.services.joining import NodeJoins
from coord.node.runtime import errors
from coord.pb import auth_pb2 as pb

_PATH: Final = "/coord.v1.Auth/"
_READS: Final = reads(Thing.SECURITY)
_MAX_PAGE: Final = 1_000


def _not_own(state: State, namespace: str, call: Call) -> Iterable[Span]:
    """Return all names, unless a caller lists its own tokens."""
    user = call.parse(pb.ListTokensRequest).user
    return () if user and user == call.caller.user else (ALL_NAMES,)


_LISTS_TOKENS: Final = reads(Thing.SECURITY, _not_own)


class AuthService:
    """The methods for identity."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._joins = NodeJoins(backend)

    def methods(self) -> Iterable[Method]:
        """Yield the methods of this service."""
        yield from self._joins.methods()
        yield Method(f"{_PATH}WhoAmI", self.who_am_i, Route.HERE, needs=ANYBODY)
        yield Method(f"{_PATH}GetRoots", self.get_roots, Route.HERE, needs=ANYBODY, public=True)
        yield Method(f"{_PATH}Login", self.login, needs=ANYBODY, public=True, writes=True)
        for kind, path in PATHS.items():
            yield Method(path, partial(self.submit_for_node, kind), needs=None, writes=True)
        yield self._read("ListUsers", self.list_users)
        yield self._read("ListRoles", self.list_roles)
        yield self._read("ListTokens", self.list_tokens, _LISTS_TOKENS)
        yield self._read("ListAudit", self.list_audit)

    def _read(self, name: str, handler: Handler, needs: Needs = _READS) -> Method:
        return read_method(_PATH + name, handler, needs, MAX_PAGE_BYTES)

    # ---- callers

    async def who_am_i(self, call: Call) -> bytes:
        """Return who the caller is to the cluster."""
        call.parse(pb.WhoAmIRequest)
        caller, state = call.caller, self._backend.state
        by_token = caller.principal.kind == TOKEN
        token = queries.get_token(state, caller.principal.name) if by_token else None
        return self._backend.show(
            pb.WhoAmIResponse(
                user=caller.user,
                method=caller.proof,
                bindings=bindings_message(queries.bindings_of(state, caller.principal)),
                token_id=caller.principal.name if by_token else "",
                token_roles=() if token is None else token.roles,
                expires_unix_ms=token_expiry_ms(state, caller),
            )
        )

    async def get_roots(self, call: Call) -> bytes:
        """Return the authorities that this node trusts."""
        call.parse(pb.GetRootsRequest)
        return pb.GetRootsResponse(roots=self._backend.roots()).SerializeToString()

    async def login(self, call: Call) -> bytes:
        """Make a token valid for a user that knows its password."""
        return await log_in(self._backend, call, call.parse(pb.LoginRequest))

    async def submit_for_node(self, kind: AuthKind, call: Call) -> bytes:
        """Submit a command that only nodes may submit, for another node."""
        if call.principal != INTERNAL:
            raise errors.denied("only cluster nodes may call this method")
        return await self._backend.write(kind, call)

    # ---- listings

    async def list_users(self, call: Call) -> bytes:
        """Return a page of users by name, without their passwords."""
        request = call.parse(pb.ListUsersRequest)
        state = await self._backend.read(call, answer_bytes=MAX_PAGE_BYTES)
        users, more = queries.list_users(state, _limit(request.limit), request.after_name)
        return self._backend.show(
            pb.ListUsersResponse(users=[user_message(one) for one in users], more=more)
        )

    async def list_roles(self, call: Call) -> bytes:
        """Return all roles, the built-in ones first."""
        call.parse(pb.ListRolesRequest)
        state = await self._backend.read(call, answer_bytes=MAX_PAGE_BYTES)
        roles = [role_message(one) for one in queries.list_roles(state)]
        return self._backend.show(pb.ListRolesResponse(roles=roles))

    async def list_tokens(self, call: Call) -> bytes:
        """Return a page of tokens by age, without their secrets."""
        request = call.parse(pb.ListTokensRequest)
        state = await self._backend.read(call, answer_bytes=MAX_PAGE_BYTES)
        tokens, more = queries.list_tokens(
            state, request.user, _limit(request.limit), request.after_id
        )
        return self._backend.show(
            pb.ListTokensResponse(tokens=[token_message(one) for one in tokens], more=more)
        )

    async def list_audit(self, call: Call) -> bytes:
        """Return a page of the audit log, oldest records first."""
        request = call.parse(pb.ListAuditRequest)
        state = await self._backend.read(call, answer_bytes=MAX_PAGE_BYTES)
        records, more = queries.list_audit(state, request.after_number, _limit(request.limit))
        return self._backend.show(
            pb.ListAuditResponse(
                records=[audit_message(one) for one in records],
                more=more,
                previous_hash=records[0].previous_hash if records else b"",
                last_number=queries.last_audit_number(state),
            )
        )


async def log_in(backend: Backend, call: Call, request: pb.LoginRequest, note: str = "") -> bytes:
    """Make a token valid for a user that knows its password. Return a `CreateTokenResponse`. The
    password goes no further than this."""
    state = await backend.newest()
    user = queries.get_user(state, request.user)
    password_hash = "" if user is None or user.disabled else user.password_hash
    is_right = await backend.logins.check(
        request.user, request.password, password_hash, call.connection
    )
    if user is None or not is_right:
        error = errors.wrong_password()
        backend.rules.refused(call, error, request.user)
        raise error
    granted = call.with_request(
        pb.CreateTokenRequest(
            secret_hash=request.secret_hash,
            user=request.user,
            ttl_ms=request.ttl_ms,
            note=note,
            login=True,
        )
    )
    principal = by_password(request.user, user.password_revision)
    granted.caller = Caller(principal, call.caller.forwarder, request.user, "password")
    return await backend.write(AuthKind.CREATE_TOKEN, granted)


def _limit(limit: int) -> int:
    """Return a number of items that one step of the event loop can list."""
    return min(limit, _MAX_PAGE)
