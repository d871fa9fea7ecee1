"""`coord task types`: the task types that workers have declared."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import asdict
from typing import Annotated, Final

import typer

from coord.cli.exits import CommandError
from coord.cli.output import Column, note
from coord.cli.remote import Remote
from coord.cli.staleness import AtMost, HoweverOld, age_json, show_age, staleness
from coord.common.escapes import json_text
lazy from coord.client import Client, CoordError, TaskType
lazy from coord.client.tasks.task_types import conflict_warning, options_shown, type_warnings
lazy from coord.workflow.problems import did_you_mean

_LOOKUP_MS: Final = 2_000
_COLUMNS: Final = (
    "queue",
    "type",
    "version",
    "workers",
    Column("options", rank=1, wraps=True),
    Column("description", rank=2, wraps=True),
)


async def types(
    cli: Remote,
    name: Annotated[
        str,
        typer.Argument(
            metavar="[TYPE]", help="Show this type with its schemas.", show_default=False
        ),
    ] = "",
    queue: Annotated[
        str, typer.Option("--queue", "-q", metavar="QUEUE", help="Filter by queue.")
    ] = "",
    stale: HoweverOld = False,
    max_stale_ms: AtMost = None,
) -> None:
    """List the task types that workers have declared, with their options.

    A task that you submit by name gets the declared options that you do not set."""
    allowed = staleness(stale, max_stale_ms)
    async with cli.client() as client:
        known = await client.queues.task_types(queue, stale=allowed)
    found = [one for one in known if name in ("", one.name, *one.aliases)]
    if name and not found:
        hint = did_you_mean(name, dict.fromkeys(one.name for one in known))
        raise CommandError(f"no worker has declared task type {name!r}{hint}")
    if cli.out.is_json:
        cli.out.json({"types": [asdict(one) for one in found], **age_json(allowed)})
    elif name:
        for number, one in enumerate(found):
            if number:
                cli.out.line("")
            cli.out.facts(_facts(one))
    else:
        rows = [
            (one.queue, one.name, _version(one), one.workers, _options(one), _summary(one))
            for one in found
        ]
        cli.out.table(_COLUMNS, rows, "No task types. Workers declare them when they start.")
    for warning in dict.fromkeys(conflict_warning(one) for one in found if one.conflicts):
        note(f"warning: {warning}")
    show_age(allowed)


async def warn_of_unknown_types(client: Client, submitted: Iterable[tuple[str, str]]) -> None:
    """Print a warning for each pair of a queue and a type that looks mistyped."""
    for warning in await type_warnings(client.queues.task_types, submitted):
        note(f"warning: {warning}")


async def warn_of_ignored_zeros(cli: Remote, queue: str, name: str, zeros: Sequence[str]) -> None:
    """Print a warning if a declaration overrides options that were explicitly set to zero."""
    types = []
    with suppress(CoordError):  # the caller may lack the right to list types
        async with cli.client() as client:
            types = await client.queues.task_types(queue, timeout_ms=_LOOKUP_MS)
    for one in types:
        kept = [f"{key}={value}" for key, value in options_shown(one).items() if key in zeros]
        if kept and one.current and name in (one.name, *one.aliases):
            note(
                f"warning: task type {name!r} declares {', '.join(kept)}, which a zero or default "
                "value does not override; pass --payload-form to ignore all declared options"
            )


def _version(one: TaskType) -> str:
    return f"{one.version} (current)" if one.version and one.current else one.version


def _options(one: TaskType) -> str:
    return " ".join(f"{name}={value}" for name, value in options_shown(one).items())


def _summary(one: TaskType) -> str:
    return one.description.partition("\n")[0]


def _facts(one: TaskType) -> dict[str, object]:
    schemas = {"payload": one.payload_schema, "result": one.result_schema}
    return {
        "type": one.name,
        "aliases": ", ".join(one.aliases),
        "queue": one.queue,
        "version": _version(one),
        "workers": one.workers,
        "description": " ".join(one.description.split()),
        "options": _options(one),
        **{name: json_text(schema) for name, schema in schemas.items() if schema is not None},
    }
