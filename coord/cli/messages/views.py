"""Messages as the commands print them, and the options that topics and mailboxes share."""

from __future__ import annotations

from dataclasses import fields
from typing import Annotated, Any, Final

import typer

from coord.cli.output import Output, bytes_cell, bytes_json, printable, raw
from coord.common.terminal.options import whole
lazy from coord.client import TopicMessage

LARGEST: Final = (1 << 63) - 1
LONGEST_WAIT_MS: Final = 86_400_000

Value = Annotated[str, typer.Argument(metavar="TEXT|@FILE|-", help="The message.")]
MessageId = Annotated[
    str,
    typer.Option(
        "--id", metavar="ID", help="Message ID. A repeat is not stored again.", show_default=False
    ),
]
Prefix = Annotated[
    str, typer.Argument(metavar="[PREFIX]", help="Filter by name prefix.", show_default=False)
]
Limit = Annotated[int, whole("--limit", low=1, high=1_000_000, help="Maximum number to list.")]
IdleTimeout = Annotated[
    int | None,
    whole(
        "--timeout-ms",
        low=1,
        high=LONGEST_WAIT_MS,
        help="Stop once no message has arrived for this long.",
        show_default="never",
    ),
]


def message_json(message: TopicMessage) -> dict[str, Any]:
    """Return a message, a delivery or a dead letter."""
    shown = {one.name: getattr(message, one.name) for one in fields(message)}
    return {**shown, "headers": dict(message.headers), **bytes_json("value", message.value)}


def report(out: Output, line: str, **document: object) -> None:
    """Print the outcome of a change."""
    if out.is_json:
        out.json(document)
    else:
        out.line(line)


def print_line(out: Output, line: str, document: dict[str, Any]) -> None:
    """Print one message of a stream, whole and immediately."""
    if out.is_json:
        out.json_line(document)
    else:
        raw(f"{printable(line)}\n".encode())
    out.flush()


def print_message(out: Output, message: TopicMessage) -> None:
    """Print `OFFSET VALUE` or `OFFSET KEY = VALUE`."""
    key = f"{message.key} = " if message.key else ""
    print_line(out, f"{message.offset} {key}{bytes_cell(message.value)}", message_json(message))
