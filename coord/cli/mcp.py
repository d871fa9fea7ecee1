"""`coord mcp`: a Model Context Protocol server."""

from __future__ import annotations

import socket
from typing import Annotated, Any

import typer

from coord.cli.exits import USAGE, CommandError
from coord.cli.output import note
from coord.cli.remote import Remote, remote
from coord.cli.values import is_endpoint, text_argument


def register(app: typer.Typer) -> None:
    remote(app, "mcp")(mcp)


async def mcp(
    cli: Remote,
    allow_writes: Annotated[
        bool, typer.Option("--allow-writes", help="Add the tools that submit and signal work.")
    ] = False,
    listen: Annotated[
        str | None,
        typer.Option(
            metavar="HOST:PORT",
            help="Serve HTTP at this address.",
            show_default="standard input and output",
        ),
    ] = None,
    secret: Annotated[
        str | None,
        typer.Option(
            metavar="TEXT|@FILE",
            help="Bearer token that HTTP clients must send. Required if the cluster is secured, "
            "or if other machines can connect.",
        ),
    ] = None,
) -> None:
    """Serve the cluster to AI assistants over the Model Context Protocol.

    The tools act with this command's credentials, and are read-only without --allow-writes."""
    if listen is not None and not is_endpoint(listen):
        raise CommandError(f"--listen must be HOST:PORT, not {listen!r}", USAGE)
    if secret is not None and listen is None:
        raise CommandError("--secret only applies to HTTP: add --listen", USAGE)
    token = "" if secret is None else text_argument(secret, "--secret").strip()
    if secret is not None and not token:
        raise CommandError("--secret is empty", USAGE)
    from coord.integrations import FrameworkError

    try:
        from coord.integrations.mcp import create_server, http_app
    except FrameworkError as error:
        raise CommandError(str(error)) from None
    async with cli.client() as client:
        server = create_server(client, allow_writes=allow_writes)
        if listen is None:
            await server.run_stdio_async()
            return
        with _listener(cli, listen.strip(), has_secret=bool(token)) as listener:
            await _serve(
                cli, http_app(server, secret=token), listener, f"http://{listen.strip()}/mcp"
            )


def _listener(cli: Remote, address: str, *, has_secret: bool) -> socket.socket:
    from coord.web.server import is_local, listen

    try:
        is_exposed = not is_local(address)
        if not has_secret and (is_exposed or cli.is_embedded or cli.origin.read().secure):
            raise CommandError(
                f"refusing to listen on {address} without --secret, because anyone who can connect "
                "would get this command's access to the cluster",
                USAGE,
            )
        if is_exposed:
            note("warning: the secret travels unencrypted; use a proxy with HTTPS")
        return listen(address)
    except OSError as error:
        raise CommandError(
            f"cannot listen on {address}: {error.strerror}; choose another address with --listen"
        ) from None


async def _serve(cli: Remote, app: Any, listener: socket.socket, url: str) -> None:
    import uvicorn

    if cli.out.is_json:
        cli.out.json_line({"url": url})
    else:
        cli.out.line(f"serving MCP at {url}")
    cli.out.flush()
    config = uvicorn.Config(
        app,
        ws="none",
        lifespan="on",
        log_config=None,
        access_log=False,
        timeout_graceful_shutdown=2,
    )
    await uvicorn.Server(config).serve([listener])
