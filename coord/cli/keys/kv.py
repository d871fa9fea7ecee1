"""`coord kv`: keys and values."""

from __future__ import annotations

from typing import Annotated, Any

import typer

from coord.cli.deletions import deleting
from coord.cli.exits import REFUSED, USAGE, CommandError
from coord.cli.keys.lease import lease_id_of
from coord.cli.keys.txn_text import parse_condition, parse_operation
from coord.cli.output import Column, bytes_cell, bytes_json, printable, raw, to_bytes
from coord.cli.remote import Remote, group, remote
from coord.cli.staleness import AtMost, HoweverOld, age_json, show_age, staleness
from coord.cli.values import read_value
from coord.common.terminal.options import whole
from coord.common.terminal.text import counted
lazy from coord.client import (
    Compare,
    Delete,
    DeleteResult,
    Fence,
    Get,
    KeyValue,
    Put,
    PutResult,
    RangeResult,
    RevisionError,
    TxnResult,
    WatchEvent,
)
lazy from coord.client.keys.confinement import namespace_prefix
lazy from coord.client.keys.moving import DefaultNamespaceOrigin, move_into_namespace
lazy from coord.integrations.keys import thread_prefixes

Response = RangeResult | PutResult | DeleteResult | TxnResult

app = group("kv", "Keys and values.")

Key = Annotated[str, typer.Argument(metavar="KEY")]
Prefix = Annotated[bool, typer.Option("--prefix", help="Treat KEY as a prefix.")]


@remote(app, "get")
async def get(
    cli: Remote,
    key: Key,
    prefix: Prefix = False,
    value_only: Annotated[
        bool, typer.Option("--value-only", help="Print only the raw bytes of the value.")
    ] = False,
    revision: Annotated[
        int | None,
        whole(
            "--revision",
            low=1,
            high=(1 << 63) - 1,
            help="Read as of this revision. To see what a deletion removed, subtract 1 from its "
            "revision.",
            show_default="the latest",
        ),
    ] = None,
    stale: HoweverOld = False,
    max_stale_ms: AtMost = None,
) -> None:
    """Show a key, or all keys with a prefix. Exit with 1 if a single key does not exist."""
    if prefix and value_only:
        raise CommandError("--value-only cannot be combined with --prefix", USAGE)
    if not prefix:
        not_empty(key)
    allowed = staleness(stale, max_stale_ms)
    options: dict[str, Any] = {"revision": revision or 0, "stale": allowed}
    try:
        async with cli.client() as client:
            if prefix:
                found = await client.kv.get_prefix(to_bytes(key), **options)
            else:
                one = await client.kv.get(to_bytes(key), **options)
                found = [] if one is None else [one]
    except RevisionError as error:
        if revision is None:
            raise
        raise _unreadable(revision, error) from error
    when = f" at revision {revision}" if revision else ""
    if not found and not prefix:
        show_age(allowed)
        raise CommandError(f"key {key!r} not found{when}", REFUSED)
    if value_only:
        raw(found[0].value)
    elif cli.out.is_json:
        cli.out.json({"kvs": [kv_json(kv) for kv in found], **age_json(allowed)})
    else:
        cli.out.table(
            (
                Column("key", wraps=True),
                Column("value", wraps=True),
                Column("version", rank=2),
                Column("create revision", rank=3),
                Column("mod revision", rank=1),
            ),
            [
                (
                    bytes_cell(kv.key),
                    bytes_cell(kv.value),
                    kv.version,
                    kv.create_revision,
                    kv.mod_revision,
                )
                for kv in found
            ],
            f"no keys{when}",
        )
    show_age(allowed)


def _unreadable(revision: int, error: RevisionError) -> CommandError:
    if error.reason == "REVISION_COMPACTED":
        oldest = error.metadata.get("compacted")
        start = f", and the key history begins at {oldest}" if oldest else ""
        problem = (
            f"has been compacted{start}: read the keys from a backup, as described in "
            "docs/operations/undo-deletion.md"
        )
    else:
        problem = "is in the future: check the number, and that it comes from this cluster"
    return CommandError(f"revision {revision} {problem} ({error.reason})")


@remote(app, "history")
async def history(
    cli: Remote,
    key: Key,
    limit: Annotated[
        int, whole("--limit", low=1, high=100_000, help="Maximum number of results.")
    ] = 100,
) -> None:
    """List the writes and deletions of a key since the last compaction, newest first."""
    not_empty(key)
    async with cli.client() as client:
        found = await client.kv.history(to_bytes(key), limit=limit + 1)
    found = cli.cut(found, limit)
    if cli.out.is_json:
        versions = [
            {"revision": one.revision, "version": one.version, "deleted": one.value is None}
            | bytes_json("value", one.value or b"")
            for one in found
        ]
        cli.out.json({"versions": versions, **cli.more_json})
        return
    rows = [
        (
            one.revision,
            "deleted" if one.value is None else one.version,
            bytes_cell(one.value or b""),
        )
        for one in found
    ]
    cli.out.table(("revision", "version", Column("value", wraps=True)), rows, "no versions")


Fenced = Annotated[
    list[str] | None,
    typer.Option(
        "--fence",
        metavar="NAME:TOKEN",
        help="Fail unless this lock or other grant is still held with this fencing token; "
        "repeatable.",
    ),
]


def fences_in(texts: list[str] | None) -> list[Fence] | None:
    fences = []
    for text in texts or ():
        name, _, token = text.rpartition(":")
        if not (name and token.isascii() and token.isdigit()):
            raise CommandError(f"--fence {text!r} is not NAME:TOKEN, such as deploy:42", USAGE)
        fences.append(Fence.grant(name, int(token)))
    return fences or None


@remote(app, "put")
async def put(
    cli: Remote,
    key: Key,
    value: Annotated[
        str, typer.Argument(metavar="TEXT|@FILE|-", help="The value; - reads standard input.")
    ],
    fence: Fenced = None,
    lease: Annotated[
        int | None,
        typer.Option(
            "--lease",
            metavar="LEASE",
            parser=lease_id_of,
            help="Delete the key when this lease ends.",
        ),
    ] = None,
) -> None:
    """Set a key."""
    content = read_value(value)
    async with cli.client() as client:
        revision = await client.kv.put(
            to_bytes(key), content, lease=lease or 0, fence=fences_in(fence)
        )
    if cli.out.is_json:
        cli.out.json({**bytes_json("key", to_bytes(key)), "revision": revision})
    else:
        cli.out.line(f"revision {revision}")


@remote(app, "del")
async def delete(
    cli: Remote,
    key: Annotated[str, typer.Argument(metavar="[KEY]", show_default=False)] = "",
    prefix: Prefix = False,
    everything: Annotated[
        bool,
        typer.Option("--all", help="Delete all keys, or those of a named namespace; omit KEY."),
    ] = False,
    fence: Fenced = None,
) -> None:
    """Delete a key, or all keys with a prefix. Exit with 1 if a single key does not exist."""
    if everything and (key or prefix):
        raise CommandError("--all cannot be combined with KEY or --prefix", USAGE)
    if not everything:
        not_empty(key, "; use --all to delete all keys" if prefix else "")
    fences = fences_in(fence)
    if prefix or everything:
        async with cli.client() as client, deleting(cli, client) as deletion:
            client._core.on_deletion = deletion.applied_at
            key = key or namespace_prefix(client._core)
            deleted = await client.kv.delete_prefix(to_bytes(key), fence=fences)
        deletion.report(cli.out, f"{counted(deleted, 'key')} deleted", deleted=deleted)
        return
    async with cli.client() as client:
        if not await client.kv.delete(to_bytes(key), fence=fences):
            raise CommandError(f"key {key!r} not found", REFUSED)
    if cli.out.is_json:
        cli.out.json({"deleted": 1})
    else:
        cli.out.line("1 key deleted")


@remote(app, "move")
async def move(
    cli: Remote,
    prefixes: Annotated[
        list[str] | None, typer.Argument(metavar="[PREFIX]...", show_default=False)
    ] = None,
    thread: Annotated[
        list[str] | None,
        typer.Option(
            "--thread",
            metavar="ADAPTER:ID",
            help="Move langgraph:THREAD, openai-agents:SESSION or a2a:OWNER; repeatable.",
            show_default=False,
        ),
    ] = None,
) -> None:
    """Move the keys with a prefix into the namespace, with the blobs of their threads.

    Each name gains `NAMESPACE/` at its start, and nothing is overwritten. Stop the programs that
    use them first. If the command is interrupted, repeat it."""
    chosen = [*(prefixes or ()), *[key for one in thread or () for key in thread_prefixes(one)]]
    if not chosen or not all(chosen):
        raise CommandError("specify what to move: a PREFIX that is not empty, or --thread", USAGE)
    origin = DefaultNamespaceOrigin(cli.origin.base, cli.origin.path, cli.origin.token)
    async with cli.client(credentials=origin) as default, cli.client() as client:
        if not namespace_prefix(client._core):
            raise CommandError("specify the namespace to move into, with --namespace", USAGE)
        keys, blobs = await move_into_namespace(client, default, chosen)
    if cli.out.is_json:
        cli.out.json({"keys": keys, "blobs": blobs})
    else:
        cli.out.line(f"{counted(keys, 'key')} and {counted(blobs, 'blob')} moved")


@remote(app, "txn")
async def transact(
    cli: Remote,
    conditions: Annotated[
        list[str] | None,
        typer.Option("--if", metavar="CONDITION", help="Condition to check; repeatable."),
    ] = None,
    then: Annotated[
        list[str] | None,
        typer.Option(
            "--then",
            metavar="OPERATION",
            help="Operation to run if all conditions hold; repeatable.",
        ),
    ] = None,
    otherwise: Annotated[
        list[str] | None,
        typer.Option("--else", metavar="OPERATION", help="Operation to run otherwise; repeatable."),
    ] = None,
    fence: Fenced = None,
) -> None:
    """Run a conditional transaction on several keys atomically.

    A CONDITION looks like 'value(KEY) = TEXT', 'version(KEY) = 0', 'mod(KEY) > 7' or 'create(KEY)
    != 0'. An OPERATION is 'put KEY VALUE', 'get KEY' or 'del KEY'. Quote keys and values that
    contain spaces or parentheses.

    The operators are =, !=, < and >. As in etcd, the version, mod and create of a missing key are
    0. The exit code is 0 whichever branch ran."""
    compare = [condition(text) for text in conditions or ()]
    success = [operation(text) for text in then or ()]
    failure = [operation(text) for text in otherwise or ()]
    if not success and not failure:
        raise CommandError("nothing to do: give at least one --then or --else", USAGE)
    async with cli.client() as client:
        result = await client.kv.txn(compare, success, failure, fence=fences_in(fence))
    if cli.out.is_json:
        cli.out.json(
            {
                "succeeded": result.succeeded,
                "revision": result.revision,
                "responses": [response_json(response) for response in result.responses],
            }
        )
        return
    cli.out.line("conditions held" if result.succeeded else "conditions did not hold")
    for response in result.responses:
        cli.out.line(response_line(response))


@remote(app, "watch")
async def watch(
    cli: Remote,
    key: Key,
    prefix: Prefix = False,
    revision: Annotated[
        int,
        whole(
            "--revision",
            high=(1 << 63) - 1,
            help="Start at this revision.",
            show_default="the next change",
        ),
    ] = 0,
    prev_kv: Annotated[bool, typer.Option("--prev-kv", help="Show previous values.")] = False,
    only: Annotated[
        str, typer.Option("--only", metavar="put|delete", help="Show only this type of event.")
    ] = "",
    progress: Annotated[
        bool, typer.Option("--progress", help="Also report revisions reached without events.")
    ] = False,
    count: Annotated[
        int,
        whole(
            "--count",
            high=(1 << 63) - 1,
            help="Exit after this many changes.",
            show_default="never",
        ),
    ] = 0,
) -> None:
    """Print the changes of a key, or of all keys with a prefix, until interrupted.

    The watch continues through failovers without gaps. With -o json, each event is one line. Exit
    with 1 if the revision has been compacted."""
    if not prefix:
        not_empty(key)
    if only not in ("", "put", "delete"):
        raise CommandError(f"--only must be put or delete, not {only!r}", USAGE)
    options: dict[str, Any] = {"prev_kv": prev_kv, "only": only or None, "progress": progress}
    async with cli.client() as client:
        async for event in client.kv.watch(
            to_bytes(key), prefix=prefix, revision=revision, **options
        ):
            if cli.out.is_json:
                cli.out.json_line(event_json(event))
            else:
                raw(f"{printable(event_line(event))}\n".encode())
            cli.out.flush()
            if event.type != "progress":
                count -= 1
                if count == 0:
                    return


def event_json(event: WatchEvent) -> dict[str, Any]:
    shown: dict[str, Any] = {"type": event.type, "revision": event.revision}
    if event.kv is not None:
        shown |= kv_json(event.kv)
    elif event.key:
        shown |= bytes_json("key", event.key)
    return shown if event.prev_kv is None else {**shown, "prev_kv": kv_json(event.prev_kv)}


def event_line(event: WatchEvent) -> str:
    line = f"{event.revision} {event.type} {bytes_cell(event.key)}".rstrip()
    if event.kv is not None:
        line += f" = {bytes_cell(event.value)}"
    return line if event.prev_kv is None else f"{line} (was {bytes_cell(event.prev_kv.value)})"


def not_empty(key: str, advice: str = "") -> None:
    if not key:
        raise CommandError(f"KEY must not be empty{advice}", USAGE)


def condition(text: str) -> Compare:
    field, name, operator, operand = parse_condition(text)
    key = to_bytes(name)
    match field:
        case "value":
            return Compare.value(key, operator, to_bytes(operand))
        case "version":
            return Compare.version(key, operator, int(operand))
        case "create":
            return Compare.create_revision(key, operator, int(operand))
        case _:
            return Compare.mod_revision(key, operator, int(operand))


def operation(text: str) -> Get | Put | Delete:
    match parse_operation(text):
        case ["put", key, value]:
            return Put(to_bytes(key), to_bytes(value))
        case ["get", key]:
            return Get(to_bytes(key))
        case [_, key]:
            return Delete(to_bytes(key))
        case words:
            raise AssertionError(words)


def response_json(response: Response) -> dict[str, Any]:
    match response:
        case RangeResult():
            return {"kind": "get", "kvs": [kv_json(kv) for kv in response.kvs]}
        case DeleteResult():
            return {"kind": "del", "deleted": response.deleted}
        case _:
            return {"kind": "put", "revision": response.revision}


def response_line(response: Response) -> str:
    match response:
        case RangeResult(kvs=()):
            return "get: no such key"
        case RangeResult():
            kv = response.kvs[0]
            return f"get: {bytes_cell(kv.key)} = {bytes_cell(kv.value)}"
        case DeleteResult():
            return f"del: {counted(response.deleted, 'key')} deleted"
        case _:
            return f"put: revision {response.revision}"


def kv_json(kv: KeyValue) -> dict[str, Any]:
    return {
        **bytes_json("key", kv.key),
        **bytes_json("value", kv.value),
        "create_revision": kv.create_revision,
        "mod_revision": kv.mod_revision,
        "version": kv.version,
        "lease": kv.lease,
    }
