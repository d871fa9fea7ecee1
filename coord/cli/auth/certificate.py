"""`coord certificate revoke`: the end of a certificate that somebody may have stolen."""

from __future__ import annotations

import re
from typing import Annotated

import typer

from coord.cli.amounts import unix_ms
from coord.cli.exits import USAGE, CommandError
from coord.cli.remote import Remote

_SERIAL = re.compile(r"(serial=)?(0x)?([0-9A-Fa-f:]{1,59})")


async def revoke(
    cli: Remote,
    serial: Annotated[
        str,
        typer.Argument(
            metavar="SERIAL", help="Serial number, as printed by `openssl x509 -serial -noout`."
        ),
    ],
    until: Annotated[
        str | None,
        typer.Option(
            "--until",
            metavar="TIME",
            help="Expiry time of the certificate. The revocation is kept until then.",
            show_default="in ten years",
        ),
    ] = None,
) -> None:
    """Revoke a certificate on all nodes."""
    found = _SERIAL.fullmatch(serial.strip())
    if found is None:
        raise CommandError(f"the serial number must be hexadecimal, not {serial!r}", USAGE)
    number = found[3].replace(":", "").lower()
    until_unix_ms = unix_ms(until, "--until") if until else 0
    async with cli.client() as client:
        await client.auth.revoke_certificate(number, until_unix_ms=until_unix_ms)
    if cli.out.is_json:
        cli.out.json({"serial": number, "revoked": True})
    else:
        cli.out.line(f"certificate {number} is revoked")
