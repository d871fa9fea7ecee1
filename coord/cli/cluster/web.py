"""`coord web`: the HTTP API and the dashboard."""

from __future__ import annotations

import ipaddress
import secrets
import socket
from importlib import import_module
from pathlib import Path
from typing import Annotated, Literal

import typer

from coord.cli.exits import USAGE, CommandError, require_posix
from coord.cli.output import note
from coord.cli.remote import Remote, remote
from coord.cli.values import is_endpoint
from coord.common.terminal.imports import without_collections
from coord.common.terminal.options import whole
from coord.web.settings import DEFAULT_LISTEN, OidcSettings, WebSettings


def register(app: typer.Typer) -> None:
    remote(app, "web")(web)


async def web(
    cli: Remote,
    listen: Annotated[
        str, typer.Option(metavar="HOST:PORT", help="Address to listen on.")
    ] = DEFAULT_LISTEN,
    ca: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="CA certificate of a secured cluster.",
            show_default="the one in the credentials",
        ),
    ] = None,
    tls_cert: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Serve HTTPS with this certificate chain.")
    ] = None,
    tls_key: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Private key for --tls-cert.")
    ] = None,
    allow_host: Annotated[
        list[str] | None,
        typer.Option(
            metavar="NAME",
            help="Host name to serve in addition to localhost and IP addresses, such as "
            "coord.example.com or *.example.com. Repeatable.",
        ),
    ] = None,
    allow_origin: Annotated[
        list[str] | None,
        typer.Option(
            metavar="URL", help="Let web pages of this origin call the API (CORS). Repeatable."
        ),
    ] = None,
    root_path: Annotated[
        str, typer.Option(metavar="PATH", help="Sub-path behind a proxy, such as /coord.")
    ] = "",
    trust_proxy: Annotated[
        list[str] | None,
        typer.Option(
            metavar="CIDR",
            help="Trust X-Forwarded-Proto from these addresses, in addition to loopback. "
            "Repeatable.",
        ),
    ] = None,
    oidc_issuer: Annotated[
        str,
        typer.Option(
            metavar="URL",
            help="Log in to the dashboard through this OpenID Connect provider, which must be the "
            "nodes' jwt_issuer. Needs the extra oidc.",
        ),
    ] = "",
    oidc_client_id: Annotated[
        str,
        typer.Option(
            metavar="ID", help="Client ID at the provider, which must be the nodes' jwt_audience."
        ),
    ] = "",
    oidc_client_secret_file: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="File with the client secret, if the client has one."),
    ] = None,
    read_only: Annotated[
        bool, typer.Option("--read-only", help="Reject every request that changes something.")
    ] = False,
    max_streams: Annotated[
        int, whole("--max-streams", low=1, high=4_000, help="Maximum number of open streams.")
    ] = 1_000,
    insecure: Annotated[
        bool,
        typer.Option(
            "--insecure",
            help="Serve an unsecured cluster to other machines. Anyone who can connect has full "
            "access.",
        ),
    ] = False,
    log_format: Annotated[
        str, typer.Option(metavar="FORMAT", help="Log format: console or json.")
    ] = "console",
) -> None:
    """Serve the dashboard and the HTTP API until SIGTERM or Ctrl-C.

    Every request acts with its caller's credentials. Credentials given to this command are only
    used to verify the cluster's certificates."""
    require_posix("coord web")
    with without_collections():
        from coord.web import serve, tls

    _check_options(listen, tls_cert, tls_key, log_format)
    trust, given = tls.ClusterTrust(cli.origin, ca), cli.origin.read()
    certificate = tls.ServerCertificate(tls_cert, tls_key) if tls_cert and tls_key else None
    # Every user of this machine can connect to a port, but the embedded store is private.
    secret_path = f"/{secrets.token_hex(16)}" if cli.is_embedded else ""
    settings = WebSettings(
        [endpoint.strip() for endpoint in cli.endpoints.split(",")],
        trust,
        namespace=given.namespace,
        timeout_ms=cli.timeout_ms,
        root_path=root_path.rstrip("/") + secret_path,
        secret_path=secret_path,
        read_only=read_only,
        allowed_hosts=allow_host or (),
        allowed_origins=[origin.lower().rstrip("/") for origin in allow_origin or ()],
        trusted_proxies=[_network(proxy) for proxy in trust_proxy or ()],
        max_streams=max_streams,
        oidc=_oidc(oidc_issuer, oidc_client_id, oidc_client_secret_file),
    )
    if not cli.is_embedded:
        await serve.find_roots(trust, settings.endpoints, given.token)
    if settings.oidc and not settings.secured:
        raise CommandError(
            "--oidc-issuer needs a secured cluster, because an unsecured one has no users; secure "
            "the cluster, and pass its CA certificate with --ca FILE",
            USAGE,
        )
    with _listener(listen.strip(), settings, insecure, certificate is not None) as listener:
        url = f"{'https' if certificate else 'http'}://{listen}{settings.root_path}"

        def announce() -> None:
            if cli.out.is_json:
                cli.out.json_line({"url": url})
            else:
                cli.out.line(f"serving the dashboard and the HTTP API at {url}")
            cli.out.flush()

        style: Literal["console", "json"] = "json" if log_format == "json" else "console"
        await serve.serve(settings, listener, trust, certificate, style, announce)


def _check_options(listen: str, certificate: Path | None, key: Path | None, logs: str) -> None:
    if not is_endpoint(listen):
        raise CommandError(f"--listen must be HOST:PORT, not {listen!r}", USAGE)
    if (certificate is None) != (key is None):
        raise CommandError("--tls-cert and --tls-key must be given together", USAGE)
    if logs not in {"console", "json"}:
        raise CommandError(f"--log-format must be console or json, not {logs!r}", USAGE)


def _oidc(issuer: str, client_id: str, secret_file: Path | None) -> OidcSettings | None:
    if not (issuer or client_id or secret_file):
        return None
    if not (issuer and client_id):
        raise CommandError("OpenID Connect needs both --oidc-issuer and --oidc-client-id", USAGE)
    from coord.integrations.frameworks import FrameworkError, requires

    try:
        with requires("oidc", {"authlib": "1.10.0", "httpx2": "2.19.0", "joserfc": "1.8.0"}):
            import_module("coord.web.oidc")
        return OidcSettings(issuer, client_id, secret_file)
    except (FrameworkError, ValueError) as error:
        raise CommandError(str(error), USAGE) from None


def _network(text: str) -> str:
    try:
        return str(ipaddress.ip_network(text, strict=False))
    except ValueError:
        message = f"--trust-proxy must be an IP address or a range such as 10.0.0.0/8, not {text!r}"
        raise CommandError(message, USAGE) from None


def _listener(address: str, settings: WebSettings, insecure: bool, has_tls: bool) -> socket.socket:
    from coord.web.server import is_local, listen

    try:
        is_exposed = not is_local(address)
        if is_exposed and not (settings.secured or insecure):
            raise CommandError(
                f"refusing to listen on {address}, because the cluster is not secured and anyone "
                "could control it; listen on 127.0.0.1, secure the cluster, or pass --insecure",
                USAGE,
            )
        if is_exposed and settings.secured and not has_tls:
            note("warning: tokens travel unencrypted; use --tls-cert or a proxy with HTTPS")
        return listen(address)
    except OSError as error:
        raise CommandError(
            f"cannot listen on {address}: {error.strerror}; choose another address with --listen"
        ) from None
