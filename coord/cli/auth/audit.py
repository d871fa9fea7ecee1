"""`coord audit`: who has managed what, what was refused, and whether the log was changed."""

from __future__ import annotations

import json
import operator
from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing
from pathlib import Path
from typing import Annotated, Any

import typer

from coord.cli.exits import USAGE, CommandError
from coord.cli.output import Column, note
from coord.cli.remote import Remote, group, remote
from coord.cli.tasks.views import moment
from coord.common.terminal.options import whole
from coord.common.terminal.text import counted
from coord.common.textfiles import read_lines
lazy from coord.client import AuditRecord, Client

app = group("audit", "Audit log of administrative and denied calls.")

After = Annotated[
    int, whole("--after", metavar="NUMBER", help="Show only records after this one.", high=2**63)
]
PAGE = 1_000


@remote(app, "list")
async def list_audit(
    cli: Remote,
    limit: Annotated[
        int, whole("--limit", low=1, high=100_000, help="Maximum number of results.")
    ] = 1_000,
    after: After = 0,
) -> None:
    """List audit records, oldest first."""
    records: list[AuditRecord] = []
    async with cli.client(use_session=False) as client, aclosing(_records(client, after)) as found:
        async for _, record in found:
            records.append(record)
            if len(records) > limit:
                break
    if records and records[0].number > after + 1:
        note(_gone_before(records[0].number))
    records = cli.cut(records, limit, lambda last: ("--after", last.number))
    if cli.out.is_json:
        cli.out.json({"records": [_json(record) for record in records], **cli.more_json})
        return
    columns = (
        Column("number", rank=2),
        "time",
        "user",
        Column("by", rank=1),
        "action",
        Column("subject", wraps=True),
        "outcome",
        Column("times", rank=3),
    )
    rows = [
        (
            record.number,
            moment(record.unix_ms),
            record.user,
            record.principal,
            record.action.rpartition("/")[2],
            record.subject,
            record.outcome,
            record.times,
        )
        for record in records
    ]
    cli.out.table(columns, rows, "no records")


@remote(app, "export")
async def export(cli: Remote, after: After = 0) -> None:
    """Write all audit records to standard output as JSON lines.

    `coord audit verify FILE` checks an export. The first line also contains the preceding hash."""
    async with cli.client(use_session=False) as client, aclosing(_records(client, after)) as found:
        async for previous_hash, record in found:
            line = _json(record)
            if previous_hash is not None:
                line["previous_hash"] = previous_hash.hex()
            cli.out.json_line(line)


@remote(app, "verify")
async def verify(
    cli: Remote,
    file: Annotated[
        Path | None,
        typer.Argument(
            metavar="[FILE]",
            help="File written by `coord audit export` (default: read from the cluster).",
        ),
    ] = None,
) -> None:
    """Verify the hash chain, which shows that no record was changed, added or removed."""
    chain = _Chain()
    if file is not None:
        for previous_hash, record in _exported(file):
            chain.add(previous_hash, record)
    else:
        async with cli.client(use_session=False) as client, aclosing(_records(client, 0)) as found:
            async for previous_hash, record in found:
                chain.add(previous_hash, record)
    if cli.out.is_json:
        cli.out.json({"valid": True, "records": chain.count, "last_hash": chain.hash.hex()})
    else:
        cli.out.line(f"{counted(chain.count, 'record')}, hash chain intact")
        if chain.first > 1:
            cli.out.line(_gone_before(chain.first))


def _gone_before(first: int) -> str:
    return (
        f"records before {first} are no longer available: the cluster keeps only the latest ones; "
        "run `coord audit export` regularly to save them"
    )


class _Chain:
    """The records seen so far. Each has to follow from the one before."""

    def __init__(self) -> None:
        self.count = 0
        self.first = 0  # the number of the first record
        self.hash = b""
        self._number = 0

    def add(self, previous_hash: bytes | None, record: AuditRecord) -> None:
        """Add the next record. Raises CommandError if it is wrong."""
        if not self.count:
            self.first = record.number
            self.hash, self._number = previous_hash or b"", record.number - 1
        if record.number != self._number + 1 or not record.follows(self.hash):
            raise CommandError(
                f"the hash chain is broken between records {self._number} and {record.number}: "
                "one of them was changed, or records between them were removed"
            )
        self.count += 1
        self.hash, self._number = record.hash, record.number


async def _records(client: Client, after: int) -> AsyncGenerator[tuple[bytes | None, AuditRecord]]:
    """Yield all records behind a number. The first one comes with the hash before it."""
    first = True
    while True:
        page = await client.auth.audit(after=after, limit=PAGE)
        for record in page.records:
            yield page.previous_hash if first else None, record
            first, after = False, record.number
        if not page.more or not page.records:
            return


def _exported(path: Path) -> Iterator[tuple[bytes | None, AuditRecord]]:
    for number, line in read_lines(path):
        if not line.strip():
            continue
        try:
            fields = json.loads(line)
            previous_hash = fields.pop("previous_hash", None)
            fields["hash"] = bytes.fromhex(fields["hash"])
            record = AuditRecord(**fields | {"number": operator.index(fields["number"])})
            yield previous_hash and bytes.fromhex(previous_hash), record
        except ValueError, TypeError, KeyError, AttributeError, RecursionError:
            raise CommandError(
                f"line {number} of {path} is not a record written by `coord audit export`", USAGE
            ) from None


def _json(record: AuditRecord) -> dict[str, Any]:
    return {
        "number": record.number,
        "unix_ms": record.unix_ms,
        "principal": record.principal,
        "user": record.user,
        "action": record.action,
        "subject": record.subject,
        "outcome": record.outcome,
        "times": record.times,
        "hash": record.hash.hex(),
    }
