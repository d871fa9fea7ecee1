"""The access of one client to the nodes: how its connections are secured, and what its calls show.

Credentials of a file are looked at again from time to time. A client that has only a token learns
the authorities of the cluster from the first node that answers, and asks for them again now and
then, because they can be replaced."""

from __future__ import annotations

import contextlib
import datetime as dt
from collections.abc import Iterable
from typing import Final
from urllib.parse import quote

from coord.client.transport.endpoints import are_given, endpoints_of
from coord.client.transport.errors import CoordError, no_trust
from coord.client.transport.roots import Speaks, ask_roots, greet, roots_of
from coord.client.transport.stand_in import StandIn, served_cluster, stand_in
from coord.client.transport.wording import HUNG_UP
from coord.common import clock
from coord.embedded.sockets import socket_of
from coord.security.channels import INSECURE, Pem, Security
from coord.security.credentials import (
    Credentials,
    CredentialsSource,
    Given,
    Origin,
    origin_of,
)
from coord.security.tokens import fingerprint_in, fingerprints_in

Metadata = tuple[tuple[str, str], ...]

LOOK_PERIOD_S: Final = 2.0
ASK_PERIOD_S: Final = 600.0
_GREETING_S: Final = 1.0
_TOKEN_KEY: Final = "authorization"
_NAMESPACE_KEY: Final = "coord-namespace"


class Access:
    """See the module. `settled` means that nothing of it will change. Otherwise, `prepare` comes
    before a call. `version` rises with every change; connections are made anew then."""

    def __init__(self, source: CredentialsSource | None = None) -> None:
        self.version = 0
        self.settled = False
        self.security: Security | None = INSECURE
        self.metadata: Metadata = ()
        self._source = source or CredentialsSource(Origin())
        self._fingerprint = ""  # of the authority to learn; empty = the authorities are given
        self._learned = b""
        self._look_at_s = self._ask_at_s = 0.0
        if not _fits_metadata(self._source.current.token):
            raise ValueError(
                "the token contains an invalid character, such as a typographic quote or a line "
                "break: copy it again"
            )
        self._adopt()

    @property
    def credentials(self) -> Credentials:
        """The credentials as they are now."""
        return self._source.current

    @property
    def origin(self) -> Origin:
        """Where the credentials come from."""
        return self._source.origin

    @property
    def is_nobody(self) -> bool:
        """True if the client knows whom it talks to, but has nothing to show."""
        given = self.credentials
        return given.secure and not (given.token or given.certificate)

    @property
    def roots(self) -> bytes:
        """The authorities that the client trusts (PEM), as far as it knows them."""
        return self.credentials.roots or self._learned

    @property
    def fingerprint(self) -> str:
        """The fingerprint of the authority, for tokens; empty if it is not known."""
        return next((own for own, _ in fingerprints_in(self.roots)), "")

    async def prepare(self, address: str, timeout_s: float) -> None:
        """Do what has to be done before a call to this node. Raises CoordError."""
        now_s = clock.now_s()
        if now_s >= self._look_at_s:
            self.look()
        if not self._fingerprint:
            return
        if not self._learned:
            await self._learn(address, timeout_s)
        elif now_s >= self._ask_at_s:
            self._ask_at_s = now_s + ASK_PERIOD_S
            with contextlib.suppress(CoordError):  # the authorities known so far go on
                await self._ask_again(address, min(timeout_s, _GREETING_S))

    def look(self) -> None:
        """Take over the credentials if their file has changed."""
        self._look_at_s = clock.now_s() + LOOK_PERIOD_S
        if self._source.look():
            self._adopt()
            self.version += 1

    def renewed(self, version: int) -> bool:
        """Return whether there are newer credentials than those of this version."""
        self.look()
        return self.version != version

    async def explained(self, address: str, error: CoordError, timeout_s: float) -> CoordError:
        """Return why no connection could be made, or `error` if there is no more to say. A node
        that closes a connection at once may speak something else."""
        if error.message != HUNG_UP or socket_of(address) is not None:
            return error
        greeting = await greet(address, min(timeout_s, _GREETING_S))
        if greeting.speaks is not Speaks.TLS:
            return error
        if self.security is INSECURE:
            advice = (
                "is secured, but this client has no credentials: pass a token or a credentials "
                "file (COORD_TOKEN, COORD_CREDENTIALS)"
            )
        elif not self.credentials.certificate:
            advice = (
                "requires a client certificate: add `certificate` and `key` to the credentials file"
            )
        else:
            from coord.security.chains import problem_of  # loads cryptography, which takes 60 ms

            problem = problem_of(self.credentials.certificate, self.roots, dt.datetime.now(dt.UTC))
            if not problem:
                return error
            advice = f"rejected the client certificate: {problem}; get a new one"
        return no_trust(f"the node at {address} {advice}")

    def _adopt(self) -> None:
        given = self._source.current
        self.namespace = given.namespace
        shown = {
            _TOKEN_KEY: f"Bearer {_encoded(given.token)}" if given.token else "",
            _NAMESPACE_KEY: _encoded(given.namespace),
        }
        self.metadata = tuple((key, value) for key, value in shown.items() if value)
        fingerprint = "" if given.roots else fingerprint_in(given.token)
        if fingerprint != self._fingerprint:
            self._fingerprint, self._learned = fingerprint, b""
        self._secure()
        self.settled = not (self._source.origin.path or fingerprint)

    def _secure(self) -> None:
        given = self._source.current
        if given.secure:
            pem = Pem(self.roots, given.certificate, given.key)
            self.security = Security(pem, given.server_name)
        else:
            self.security = INSECURE

    async def _learn(self, address: str, timeout_s: float) -> None:
        given = self.credentials
        own = Pem(b"", given.certificate, given.key)
        learned = await roots_of(
            address, self._fingerprint, own=own, timeout_s=timeout_s, server_name=given.server_name
        )
        if not self._learned:  # another call may have been quicker
            self._take(learned)

    async def _ask_again(self, address: str, timeout_s: float) -> None:
        given = self.credentials
        own = Pem(b"", given.certificate, given.key)
        learned = await ask_roots(
            address, self._learned, own, timeout_s, server_name=given.server_name
        )
        if learned and learned != self._learned:
            self._take(learned)
            self.version += 1

    def _take(self, learned: bytes) -> None:
        self._learned = learned
        self._ask_at_s = clock.now_s() + ASK_PERIOD_S
        self._secure()


def _fits_metadata(text: str) -> bool:
    return text.isascii() and text.isprintable()


def _encoded(text: str) -> str:
    """Return text in printable ASCII, which is all that gRPC metadata can carry. The encoded form
    starts with a slash, which no namespace has: a node that cannot decode it rejects it."""
    return text if _fits_metadata(text) else "/" + quote(text, safe="", errors="surrogatepass")


def reach(
    endpoints: str | Iterable[str] | None,
    given: Given | None,
    *,
    token: str,
    namespace: str,
    served: bool = True,
) -> tuple[tuple[str, ...], Access]:
    """Return the nodes that a client talks to, and its access to them. If no endpoints are given,
    the credentials may name them. `served=False` ignores `served_cluster`. Raises ValueError."""
    if endpoints is None and (cluster := stand_in()) is not None:
        credentials = _credentials_for(cluster, given, token)
        return reach(cluster.address, credentials, token="", namespace=namespace)
    if endpoints is None and given is None and served and (target := served_cluster()):
        endpoints, given = target
        namespace = namespace or target.origin.namespace
    asked = endpoints_of(endpoints) if are_given(endpoints) else ()
    origin = origin_of(given, token=token, namespace=namespace, endpoints=asked)
    access = Access(CredentialsSource(origin))
    return asked or endpoints_of(access.credentials.endpoints or None), access


def _credentials_for(cluster: StandIn, given: Given | None, token: str) -> Credentials:
    """Return the credentials for a stand-in. Files, certificates and tokens with a fingerprint
    belong to a real cluster, so the default token replaces them."""
    own = given if isinstance(given, Credentials) else Credentials()
    token, default = token or own.token, cluster.token()
    is_usable = default and token and not fingerprint_in(token)
    return Credentials(token if is_usable else default, namespace=own.namespace)
