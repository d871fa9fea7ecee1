"""Authentication: who makes a call.

A caller of a secured node shows a token of the cluster, a JWT, or the certificate of its
connection. A call that another node forwards shows the key of that node, and names the caller that
the node has authenticated. Only hashes of tokens are compared, and no credentials are logged.

A node whose cluster has no rules lets everybody in."""

from __future__ import annotations

import asyncio
import hashlib
import time
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from functools import lru_cache
from typing import Any, Final
from urllib.parse import unquote

import structlog

# A node without TLS starts faster without cryptography.
lazy from cryptography import x509

from coord.common.ratelimit import LogLimiter, Rates
from coord.common.records import NamedTuple
from coord.core.auth.authorize import valid_grants
from coord.core.auth.queries import (
    get_token,
    is_certificate_revoked,
    knows_secret,
    principal_of_secret,
    user_behind,
)
from coord.core.auth.records import TokenKind
from coord.core.auth.state import auth_tables
from coord.core.base.access import ANONYMOUS, INTERNAL, NODE, TOKEN, USER, Principal
from coord.core.state import State
from coord.node.codec.principal import principal_in
from coord.node.rpc.call import (
    FORWARD_KEY_KEY,
    FORWARDED_KEY,
    PRINCIPAL_KEY,
    STRANGER,
    Call,
    Caller,
)
from coord.node.rpc.credentials import credentials_in, secret_hash_in
from coord.node.rpc.intake import UNREAD_BYTES
from coord.node.runtime import errors
from coord.node.runtime.cluster_clock import ClusterClock
from coord.node.runtime.errors import CallError, Code, ServiceReason
from coord.node.runtime.parts import Leadership
from coord.node.runtime.shares import Shares
from coord.node.runtime.state_machine import ReplicatedStateMachine
from coord.replication.forward_keys import ForwardKeys
from coord.security.identity import Holder, identity_in
lazy from coord.security.jwts import JwtChecker, JwtError, JwtUser, KeysPendingError
lazy from coord.security.node_files import is_node

UNKNOWN_TOKEN: Final = (
    "the token is not valid: it is unknown, has expired or was revoked; ask an administrator for "
    "a new one (coord token create), or log in again"
)
REVOKED: Final = "the certificate of this connection was revoked"
_NOT_REGISTERED: Final = "the cluster has not registered the administrator's token yet; try again"
_LOOK_FOR_S: Final = 0.5  # the least time that a node waits for an unknown token
_MAX_USUAL_AGE_MS: Final = 3_000  # of the state of a node that hears from a leader
_LOOK_AGAIN_S: Final = 0.02
_MAX_WAITING: Final = 256  # callers with unknown tokens
# A waiting call holds an unread flow-control window, or a request that may count as several.
_PLACE_BYTES: Final = UNREAD_BYTES
_MAX_REMEMBERED: Final = 4_096
_FAILURES: Final = 20  # wrong credentials that a connection may show at once
_FAILURES_PER_S: Final = 0.2


class Secrets(NamedTuple):
    """What a node identifies callers with, beside the state. `secured` means that the port has TLS:
    then nobody gets in without credentials, even before the cluster has any."""

    cluster_id: str
    secured: bool = False
    forward_keys: ForwardKeys | None = None
    jwts: JwtChecker | None = None
    admin_token_hash: bytes = b""  # see `coord.node.runtime.bootstrap`


class Authenticator:
    """The authenticator of a node. A call of it is a `coord.node.rpc.dispatcher.Authenticate`.
    `note` records refusals for the audit log. For `age_ms`, see `Replicator.age_ms`."""

    def __init__(
        self,
        secrets: Secrets,
        host: ReplicatedStateMachine,
        note: Callable[[Call, CallError], None],
        clock: ClusterClock,
        leadership: Leadership,
        age_ms: Callable[[], int | None] = lambda: 0,
    ) -> None:
        self._age_ms = age_ms
        self._loading: asyncio.Future[None] | None = None  # of the keys for JWTs
        self._secrets = secrets
        self._secured = secrets.secured
        self._host = host
        self._note = note
        self._clock = clock
        self._leadership = leadership
        self._log = structlog.get_logger("coord.rpc")
        self._limiter = LogLimiter(time.monotonic)
        self._failures = Rates(time.monotonic, burst=_FAILURES, per_s=_FAILURES_PER_S)
        self._waiting = Shares(_MAX_WAITING)
        self._certificates: OrderedDict[bytes, Caller] = OrderedDict()
        self._jwts: OrderedDict[bytes, JwtUser] = OrderedDict()

    def __call__(self, call: Call, *, public: bool = False) -> Caller | Awaitable[Caller]:
        """See `coord.node.rpc.dispatcher.Authenticate`."""
        if not (self._secured or auth_tables(self._host.machine.state).guarded):
            return anybody(call)
        if FORWARDED_KEY in call.metadata:
            return self._forwarded(call)
        return STRANGER if public else self._identified(call)

    def problem(self, caller: Caller) -> CallError | None:
        """Return why somebody who was identified earlier is not any more, or None."""
        if caller.forwarder is not None and not self._may_forward(caller.forwarder):
            return errors.unknown_forwarder(caller.forwarder)
        if caller.principal in (ANONYMOUS, INTERNAL):
            return None
        if caller.expires_unix_s * 1_000 <= self._clock.corrected_ms():
            return errors.unauthenticated("the credentials of this connection have expired")
        if caller.serial and is_certificate_revoked(self._host.state, caller.serial):
            return errors.unauthenticated(REVOKED)
        if self._user_of(caller.principal) is None:
            return errors.unauthenticated(UNKNOWN_TOKEN)
        return None

    def _user_of(self, principal: Principal) -> str | None:
        """Like `user_behind`, but a token must also be valid by the leader's clock, which is ahead
        of the log while no majority confirms it. A login that was issued meanwhile is exempt, or
        every new one might be refused. It ends by the time of the log."""
        grants = valid_grants(self._host.state, principal)
        if grants is None:
            return None
        token, clock = grants.token, self._clock
        if token and 0 < token.expires_wall_ms <= clock.leaders_ms(self._leadership.leader_id):
            is_exempt = token.kind is TokenKind.LOGIN and clock.is_in_dispute(token.created_wall_ms)
            return grants.user if is_exempt else None
        return grants.user

    # ---- calls that other nodes forward

    def _forwarded(self, call: Call) -> Caller | Awaitable[Caller]:
        """Return the caller that a forwarded call names, if the call shows the key of the node that
        it names as its forwarder."""
        forwarder, keys = str(call.metadata[FORWARDED_KEY]), self._secrets.forward_keys
        shown = call.metadata.get(FORWARD_KEY_KEY)
        if keys is None or not keys.is_from(forwarder, shown) or not self._may_forward(forwarder):
            raise self._refused(call, errors.unknown_forwarder(forwarder))
        principal = principal_in(unquote(str(call.metadata.get(PRINCIPAL_KEY, "anonymous"))))
        if principal in (ANONYMOUS, INTERNAL):
            return Caller(principal, forwarder)
        named = self._named(principal, forwarder)
        return named or self._when_known(call, lambda: self._named(principal, forwarder))

    def _may_forward(self, node_id: str) -> bool:
        """Return whether a node that has proved itself is still a peer, with a certificate that
        counts. Its key is worth no more than that certificate."""
        keys = self._secrets.forward_keys
        if keys is None:
            return True
        certificate = keys.certificate_of(node_id)
        if certificate is None:
            return False
        return not is_certificate_revoked(self._host.state, _serial_of(certificate))

    def _named(self, principal: Principal, forwarder: str) -> Caller | None:
        user = self._user_of(principal)
        return None if user is None else Caller(principal, forwarder, user, principal.kind)

    # ---- callers that show credentials

    def _identified(self, call: Call) -> Caller | Awaitable[Caller]:
        try:
            text = credentials_in(call.metadata)
            secret_hash = secret_hash_in(text)
            serial = _serial_in(call.certificate)
            if is_certificate_revoked(self._host.state, serial):
                raise errors.unauthenticated(REVOKED)
            if secret_hash is not None:
                found = self._of_secret(secret_hash, serial)
                return found or self._when_known(call, lambda: self._of_secret(secret_hash, serial))
            if text:
                return self._of_jwt(call, text)
            return self._of_certificate(call)
        except CallError as error:
            raise self._refused(call, error) from None

    def _of_secret(self, secret_hash: bytes, serial: str) -> Caller | None:
        """Return the caller that a token stands for, on a connection with this certificate. Tokens
        end by the time of the log and of the leader, so a follower's own clock has no effect."""
        principal = principal_of_secret(self._host.state, secret_hash, 0)
        if principal is None or (user := self._user_of(principal)) is None:
            return None
        return Caller(principal, None, user, TOKEN, serial)

    async def _when_known(
        self,
        call: Call,
        find: Callable[[], Caller | None],
        why: str = UNKNOWN_TOKEN,
        **metadata: str,
    ) -> Caller:
        """Return the caller once this node knows it. A follower is a moment behind the leader,
        which may have made a user or a token just now, and a restarted node can be far behind.

        The caller is rejected, with `why`, only by a state that has everything that was
        acknowledged before the call came. Otherwise the error is retryable."""
        self._check_failures(call)
        loop = asyncio.get_running_loop()
        began = loop.time()
        give_up_at = min(began + self._patience_s(), call.last_word_at(began))
        with self._waiting_place(call):
            while True:
                await asyncio.sleep(_LOOK_AGAIN_S)
                found = find()
                if found is not None:
                    return found
                now, age_ms = loop.time(), self._age_ms()
                is_current = age_ms is not None and age_ms <= (now - began) * 1_000
                if is_current and now >= min(began + _LOOK_FOR_S, give_up_at):
                    self._check_registered(call)
                    raise self._refused(call, errors.unauthenticated(why, **metadata))
                if now >= give_up_at:
                    raise errors.catching_up()

    def _check_registered(self, call: Call) -> None:
        """Raise a retryable CallError if the call has the token from this node's settings, and the
        cluster has yet to register it. A new cluster's state is current as soon as it has a leader,
        but the token arrives two commits later."""
        configured = self._secrets.admin_token_hash
        if not configured or knows_secret(self._host.state, configured):
            return
        if secret_hash_in(credentials_in(call.metadata)) == configured:
            # Clients retry this reason.
            raise CallError(Code.UNAVAILABLE, ServiceReason.NO_LEADER, _NOT_REGISTERED)

    def _patience_s(self) -> float:
        """Return how long to wait for a leader to confirm the state. That takes a few heartbeats,
        as the present age does. A node without contact sends its callers elsewhere soon."""
        age_ms = self._age_ms()
        if age_ms is None or age_ms > _MAX_USUAL_AGE_MS:
            return _LOOK_FOR_S
        return _LOOK_FOR_S + 2 * age_ms / 1_000

    @contextmanager
    def _waiting_place(self, call: Call) -> Iterator[None]:
        connection, places = call.connection, 1 + len(call.raw) // _PLACE_BYTES
        if not self._waiting.try_take(connection, places):
            raise errors.busy(int(_LOOK_FOR_S * 1_000))
        try:
            yield
        finally:
            self._waiting.give_back(connection, places)

    def _of_certificate(self, call: Call) -> Caller | Awaitable[Caller]:
        pem = call.certificate
        if not pem:
            raise errors.no_credentials()
        caller = self._certificates.get(pem)
        if caller is None:
            caller = self._read_certificate(pem)
            _remember(self._certificates, pem, caller)
        return self._if_known(call, caller)

    def _if_known(self, call: Call, caller: Caller) -> Caller | Awaitable[Caller]:
        """Return somebody who has proved to be a user, if the cluster has a user of that name."""
        problem = self.problem(caller)
        if problem is None:
            return caller
        if user_behind(self._host.state, caller.principal) is not None:
            raise problem  # the proof itself has ended
        why = (
            f"user {caller.user[:80]!r} does not exist or is disabled: ask an administrator to "
            "create or enable it (coord user)"
        )
        return self._when_known(
            call, lambda: None if self.problem(caller) else caller, why, of="user"
        )

    def _read_certificate(self, pem: bytes) -> Caller:
        """Return the caller that a certificate names. TLS has verified who signed it."""
        certificate = x509.load_pem_x509_certificate(pem)
        for uri in _uris_in(certificate):
            identity = identity_in(uri)
            if identity is not None and identity.cluster_id == self._secrets.cluster_id:
                is_user = identity.holder is Holder.USER
                if not is_user and not is_node(certificate):
                    break
                return Caller(
                    Principal(USER if is_user else NODE, identity.name),
                    None,
                    identity.name if is_user else "",
                    "certificate" if is_user else NODE,
                    f"{certificate.serial_number:x}",
                    certificate.not_valid_after_utc.timestamp(),
                )
        raise errors.unauthenticated(
            "the certificate of this connection does not identify a user of this cluster"
        )

    # ---- JWTs

    def _of_jwt(self, call: Call, text: str) -> Caller | Awaitable[Caller]:
        jwts = self._secrets.jwts
        if jwts is None:
            raise errors.unauthenticated(
                "the credentials are not a token of this cluster: copy the whole token, starting "
                "with 'coord.' (to accept JWTs, set jwt_issuer)"
            )
        known = self._jwts.get(_key(text)) if jwts.is_fresh else None
        if known is None:
            self._check_failures(call)
            if self._loading is None and jwts.is_due(text):
                self._loading = asyncio.ensure_future(self._load(jwts, text))
            if self._loading is not None and jwts.lacks_key(text):
                return self._after_loading(call, jwts, text, self._loading)
            known = self._checked(jwts, text)
        return self._user(call, text, known)

    async def _load(self, jwts: JwtChecker, text: str) -> None:
        try:
            await asyncio.to_thread(jwts.load, text)
            self._jwts.clear()  # the keys that signed them may be gone
        except JwtError as error:
            self._limiter.log(self._log.error, "jwt.no_keys", why=str(error))
        finally:
            self._loading = None

    async def _after_loading(
        self, call: Call, jwts: JwtChecker, text: str, loading: asyncio.Future[None]
    ) -> Caller:
        """Return the caller of a JWT once the keys are loaded. All such calls share one load."""
        with self._waiting_place(call):
            await asyncio.shield(loading)
        try:
            found = self._user(call, text, self._checked(jwts, text))
        except CallError as error:
            raise self._refused(call, error) from None
        return found if isinstance(found, Caller) else await found

    def _checked(self, jwts: JwtChecker, text: str) -> JwtUser:
        try:
            return jwts.check(text)
        except KeysPendingError as error:
            raise errors.too_fast(str(error), error.wait_s) from None
        except JwtError as error:
            raise errors.unauthenticated(str(error)) from None

    def _user(self, call: Call, text: str, user: JwtUser) -> Caller | Awaitable[Caller]:
        _remember(self._jwts, _key(text), user)
        principal = Principal(USER, user.name)
        serial = _serial_in(call.certificate)
        caller = Caller(principal, None, user.name, "jwt", serial, user.expires_unix_s)
        return self._if_known(call, caller)

    # ---- refusals

    def _check_failures(self, call: Call) -> None:
        """Raise CallError BUSY if a connection has shown too many wrong credentials, before more
        work is done for it. Credentials that this node knows are good all the same."""
        wait_s = self._failures.wait_s(call.peer)
        if wait_s:
            raise errors.too_fast(
                "too many failed authentication attempts on this connection", wait_s
            )

    def _refused(self, call: Call, error: CallError) -> CallError:
        """Count and record a refusal. Return the error."""
        if error.reason == ServiceReason.BUSY:
            return error  # recorded often enough
        if "credentials" not in error.metadata:  # a guess
            self._failures.take(call.peer)
        self._limiter.log(
            self._log.warning,
            "call.unauthenticated",
            method=call.path,
            connection=call.peer,
            why=error.message,
        )
        self._note(call, error)
        return error


def anybody(call: Call) -> Caller:
    """Return the caller of a call where nobody has to identify itself. A call counts as forwarded
    if it says so."""
    forwarder = call.metadata.get(FORWARDED_KEY)
    return STRANGER if forwarder is None else Caller(ANONYMOUS, str(forwarder))


def token_expiry_ms(state: State, caller: Caller) -> int:
    """Return the Unix time at which the credentials of a caller expire; 0: never."""
    if caller.principal.kind == TOKEN:
        token = get_token(state, caller.principal.name)
        return 0 if token is None else token.expires_wall_ms
    return 0 if caller.expires_unix_s == float("inf") else int(caller.expires_unix_s * 1_000)


@lru_cache(maxsize=_MAX_REMEMBERED)
def _serial_in(certificate: bytes) -> str:
    """Return the serial number of a certificate (PEM), or nothing without one."""
    if not certificate:
        return ""
    return f"{x509.load_pem_x509_certificate(certificate).serial_number:x}"


@lru_cache(maxsize=256)
def _serial_of(certificate: bytes) -> str:
    """Return the serial number of a certificate (DER) as the cluster writes it."""
    if not certificate:
        return ""
    return f"{x509.load_der_x509_certificate(certificate).serial_number:x}"


def _uris_in(certificate: x509.Certificate) -> list[str]:
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound, ValueError:
        return []
    return names.get_values_for_type(x509.UniformResourceIdentifier)


def _key(text: str) -> bytes:
    return hashlib.sha256(text.encode()).digest()


def _remember(known: OrderedDict[bytes, Any], key: bytes, value: Any) -> None:
    known[key] = value
    if len(known) > _MAX_REMEMBERED:
        known.popitem(last=False)
