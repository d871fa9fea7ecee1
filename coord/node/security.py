"""The security of a node: its certificates, given to everything that makes or takes connections.

The files are looked at again every few seconds, in a thread. What has changed is used for all new
connections; running ones stay."""

from __future__ import annotations

import asyncio
import datetime as dt
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Final

from coord.common.ratelimit import LogLimiter
from coord.node.runtime.cluster_clock import ClusterClock
from coord.pb.auth_pb2 import JoinResponse
from coord.replication.forward_keys import ForwardKeys
from coord.replication.peers.tls import PeerSecurity
from coord.security.channels import Pem, Security
from coord.security.node_certificates import NodeCertificates, utc_now
from coord.security.node_files import CertificateError, NodeFiles
from coord.security.signing import IssuedCertificate, NodeAuthority

LOOK_AGAIN_S: Final = 3.0
RENEW_AGAIN_S: Final = 3600.0
RETRY_UPGRADE_S: Final = 30.0
EXPIRES_SOON: Final = dt.timedelta(days=30)
_WARN_AGAIN_S: Final = 86_400.0
_LOOKS_BETWEEN_REPORTS: Final = 200


AskLeader = Callable[[bytes], Awaitable[JoinResponse | None]]
"""See `coord.node.rpc.server.RpcServer.ask_for_certificate`."""


async def _nobody(_: bytes) -> None:
    return None


class NodeSecurity:
    """A `PortCertificates` and a `NodeChannels`. Raises CertificateError if the files in the
    directory cannot be used."""

    def __init__(
        self,
        directory: Path,
        cluster_id: str,
        node_id: str,
        *,
        clients_need_certificates: bool,
        log: Any,
        host: str = "",
        clock: ClusterClock | None = None,
    ) -> None:
        self._clock = clock or ClusterClock()
        self.clients_need_certificates = clients_need_certificates
        self.certificates = NodeCertificates(directory, cluster_id, node_id, self._now, host=host)
        self.forward_keys = ForwardKeys()
        self.peers = PeerSecurity(self.certificates, self.forward_keys)
        self._log = log
        self._limiter = LogLimiter(
            asyncio.get_running_loop().time, burst=1, interval_s=_WARN_AGAIN_S
        )
        self._failed_looks = 0
        self.authority = NodeAuthority(directory, cluster_id, self._signing_time)
        self.ask_leader: AskLeader = _nobody
        self._renew_at_s = self._upgrade_at_s = 0.0
        self._use(self.certificates.files)

    @property
    def expires_at(self) -> dt.datetime:
        """When the certificate of this node expires."""
        return self.certificates.files.expires_at

    def pem(self) -> Pem:
        """See `PortCertificates`."""
        return self._pem

    def present(self) -> Security:
        """See `NodeChannels`."""
        return self._channels

    async def watch(self) -> None:
        """Follow the files until cancelled."""
        while True:
            if self._clock.is_checked():
                await self._renew()
            self._warn_if_it_expires_soon()
            await asyncio.sleep(LOOK_AGAIN_S)
            try:
                await self.look_again()
            except CertificateError as error:
                self._report(error)
            else:
                self._failed_looks = 0

    async def _renew(self) -> None:
        """Renew the certificate of this node in time, with the key of the authority or through the
        leader. The files are looked at next."""
        now_s = asyncio.get_running_loop().time()
        is_outdated = self.certificates.files.is_legacy and self.authority.is_upgraded()
        if now_s < self._renew_at_s and not (is_outdated and now_s >= self._upgrade_at_s):
            return
        self._renew_at_s = now_s + RENEW_AGAIN_S
        if is_outdated:
            self._upgrade_at_s = now_s + RETRY_UPGRADE_S  # there may be no leader yet
        try:
            if await asyncio.to_thread(self.authority.can_sign):
                await asyncio.to_thread(self.authority.renew_own, self._signing_time())
            elif await asyncio.to_thread(self.authority.is_renewable):
                await self._renew_through_leader()
        except (OSError, ValueError) as error:
            self._upgrade_at_s = self._renew_at_s
            self._log.warning("node.certificate_not_renewed", why=str(error))

    async def _renew_through_leader(self) -> None:
        found = await self.ask_leader(await asyncio.to_thread(self.authority.request))
        if found is not None:
            issued = IssuedCertificate(found.certificate, found.roots)
            await asyncio.to_thread(self.authority.adopt, issued, self._now())

    async def look_again(self) -> None:
        """Use the files as they are now. Raises CertificateError if that is impossible; then the
        former ones stay in use."""
        if await asyncio.to_thread(self.certificates.look_again):
            self._use(self.certificates.files)
            self._log.info("node.certificates_replaced", expires_at=str(self.expires_at))

    def _now(self) -> dt.datetime:
        return self._as_date(self._clock.corrected_ms())

    def _signing_time(self) -> dt.datetime:
        """A certificate that is dated by a clock in the future would lock its node out."""
        return self._as_date(self._clock.wall_ms())

    def _as_date(self, unix_ms: int) -> dt.datetime:
        return utc_now() + dt.timedelta(milliseconds=unix_ms - self._clock.machine_ms())

    def _use(self, files: NodeFiles) -> None:
        self._pem = Pem(files.roots, files.certificate, files.key)
        self._channels = Security(self._pem, files.server_name)

    def _report(self, error: CertificateError) -> None:
        """Report that the files cannot be used, at the second look that finds it. At the first,
        somebody may be about to replace one file after another."""
        self._failed_looks += 1
        if self._failed_looks % _LOOKS_BETWEEN_REPORTS == 2:
            self._log.error("node.certificates_not_replaced", why=str(error))

    def _warn_if_it_expires_soon(self) -> None:
        files, left = self.certificates.files, self.expires_at - self._now()
        if left > EXPIRES_SOON:
            return
        if files.is_secret and left > (files.expires_at - files.begins_at) / 4:
            return  # cert-manager renews when a third is left
        if left > dt.timedelta():
            event = "node.certificate_expires_soon"
            why = f"this node's certificate expires in {left.days} days"
        else:
            event = "node.certificate_expired"
            why = "this node's certificate has expired, so clients and peers can no longer connect"
        self._limiter.log(
            self._log.warning,
            event,
            expires_at=str(self.expires_at),
            why=f"{why}; replace it (docs/operations/certificates.md)",
        )
