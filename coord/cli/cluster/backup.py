"""`coord backup`: create, list, verify and restore backups."""

from __future__ import annotations

import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict
from pathlib import Path
from typing import Annotated, Any

import typer

from coord.cli.amounts import bound_ms
from coord.cli.cluster.point_in_time import (
    describe_history,
    history_lines,
    rebuild,
    restorable_periods,
)
from coord.cli.cluster.restore import node_in, report_restore, warn_about_owner
from coord.cli.exits import USAGE, CommandError, require_posix
from coord.cli.output import Column, byte_count, duration, note, utc_time
from coord.cli.remote import OutputOption, Remote, group, output_of, remote
from coord.common.terminal.help import PlainCommand
from coord.common.terminal.interrupts import take_interrupts
from coord.common.terminal.options import whole
from coord.common.terminal.text import counted
from coord.node.recovery.forks import SeveralHistoriesError
from coord.node.recovery.moments import NO_LIMIT, Moment, iso_time
from coord.storage.backup.encryption import BackupKey, create_key, read_key
from coord.storage.backup.histories import rivals_of
from coord.storage.backup.listing import list_backups
from coord.storage.backup.locations import is_encrypted, open_backup
from coord.storage.backup.manifest import DIRECTORY, QUORUM, BackupInfo, Manifest

app = group("backup", "Create, verify and restore backups.")


def _key_path(text: str) -> Path:
    return Path(text.strip())  # a variable from a Windows file ends with a carriage return


Dest = Annotated[str, typer.Argument(metavar="DEST", help="A directory, or s3://BUCKET/PREFIX.")]
KeyFile = Annotated[
    Path | None,
    typer.Option(
        "--key-file",
        metavar="FILE",
        envvar="COORD_BACKUP_KEY_FILE",
        parser=_key_path,
        show_envvar=False,
        help="Encryption key from `coord backup keygen`. Default: COORD_BACKUP_KEY_FILE.",
    ),
]


def key_in(key_file: Path | None) -> BackupKey | None:
    """Return the key that `--key-file` names, if any."""
    return None if key_file is None else read_key(key_file)


@remote(app, "create")
async def create(
    cli: Remote,
    destination: Dest,
    key_file: KeyFile = None,
    unencrypted: Annotated[
        bool,
        typer.Option(
            "--unencrypted",
            help="Allow a backup without a key although the scheduled backups are encrypted.",
        ),
    ] = False,
    data_dir: Annotated[
        Path | None,
        typer.Option(
            "--data-dir",
            metavar="DIR",
            help="Back up the data directory of a stopped node instead of a running cluster.",
        ),
    ] = None,
    max_stale_ms: Annotated[
        int | None,
        whole(
            "--max-stale-ms",
            high=1 << 53,
            help="Without a quorum, fail if the state may be older. 0 requires a quorum.",
            show_default=False,
        ),
    ] = None,
    skip_missing: Annotated[
        bool,
        typer.Option(
            "--skip-missing-values",
            help="Omit large values of which no intact copy is left, instead of failing.",
        ),
    ] = False,
    history: Annotated[bool, typer.Option("--history", help="Include the run history.")] = False,
    source: Annotated[
        str | None,
        typer.Option(
            "--from",
            metavar="DESTINATION",
            help="Build the backup from a cluster's `backup_destination`, or from the history of "
            "one file there. Needs no cluster, and includes the run history.",
        ),
    ] = None,
    until: Annotated[
        str | None,
        typer.Option(
            metavar="TIME",
            help="With --from: take the state at this time, such as 2026-01-31T18:00Z, or this "
            "long ago, such as 10min. Default: the latest state.",
        ),
    ] = None,
    before_revision: Annotated[
        int | None,
        whole(
            "--before-revision",
            low=1,
            high=NO_LIMIT - 1,
            help="With --from: take the state before the log entry that wrote this revision.",
            show_default=False,
        ),
    ] = None,
    before_index: Annotated[
        int | None,
        whole(
            "--before-index",
            low=1,
            high=NO_LIMIT - 1,
            help="With --from or --data-dir: take the state before this log entry.",
            show_default=False,
        ),
    ] = None,
) -> None:
    """Back up the cluster, including every write acknowledged so far.

    If the cluster has no quorum, this backs up the most current reachable node and warns how old
    its state may be."""
    limits = bound_ms(until, "--until"), before_revision, before_index
    if sum(map(bool, limits)) > 1:
        raise CommandError("pass only one of --until, --before-revision and --before-index", USAGE)
    if unencrypted and key_file is not None:
        raise CommandError(
            "--unencrypted cannot be combined with --key-file or COORD_BACKUP_KEY_FILE", USAGE
        )
    if source is not None and (data_dir is not None or max_stale_ms is not None):
        raise CommandError("--from cannot be combined with --data-dir or --max-stale-ms", USAGE)
    if source is None and any(limits) and not (data_dir and before_index):
        other = ", or --data-dir" if before_index else ""
        raise CommandError(
            f"a past state needs --from with the cluster's backup_destination{other}", USAGE
        )
    dropped = 0
    with _cleanup_on_sigterm():
        if source is not None:
            moment = Moment(*[limit or NO_LIMIT for limit in limits])
            try:
                info, dropped = await rebuild(source, destination, key_in(key_file), moment)
            except SeveralHistoriesError as error:
                raise _list_choices(cli, error, destination, key_file, moment) from None
        elif data_dir is not None:
            from coord.node.recovery.offline_backup import back_up_directory

            info, dropped = await back_up_directory(
                data_dir,
                destination,
                key_in(key_file),
                max_stale_ms,
                skip_missing=skip_missing,
                history=history,
                before_index=before_index,
                unencrypted=unencrypted,
            )
        else:
            async with cli.client() as client:
                info = await client.backups.create(
                    destination,
                    key_file=key_file,
                    max_stale_ms=max_stale_ms,
                    skip_missing_values=skip_missing,
                    history=history,
                    unencrypted=unencrypted,
                )
    if cli.out.is_json:
        cli.out.json(_as_json(info) | ({"dropped_entries": dropped} if any(limits) else {}))
    else:
        if source is not None or before_index:
            cli.out.line(_moment_reached(info.manifest, dropped))
        size = byte_count(info.bytes)
        cli.out.line(f"backed up revision {info.manifest.revision} ({size}) to {info.path}")
    warn_if_incomplete(info)


def _list_choices(
    cli: Remote, error: SeveralHistoriesError, out: str, key_file: Path | None, moment: Moment
) -> CommandError:
    """Print each history with the command that selects it, and return the error."""
    given = {
        "--key-file": key_file,
        "--until": moment.until_ms != NO_LIMIT and iso_time(moment.until_ms),
        "--before-revision": moment.before_revision != NO_LIMIT and moment.before_revision,
        "--before-index": moment.before_index != NO_LIMIT and moment.before_index,
        "-o": cli.out.is_json and "json",
    }
    options = [(option, str(value)) for option, value in given.items() if value]
    described = [describe_history(one, error.listing, out, options) for one in error.histories]
    if cli.out.is_json:
        cli.out.json({"histories": described})
    for line in history_lines(described):
        note(line)
    return CommandError(f"{error.cause}; run the command of the history that you want")


def _moment_reached(manifest: Manifest, dropped: int) -> str:
    unix_ms = manifest.created_unix_ms if manifest.source == QUORUM else manifest.state_unix_ms
    later = counted(dropped, "later entry", "later entries")
    reached = f"{iso_time(unix_ms)} at log entry {manifest.applied_index}"
    return f"reached {reached}; the backup drops {later}"


@app.command("list", cls=PlainCommand)
def list_(ctx: typer.Context, destination: Dest, output: OutputOption = None) -> None:
    """List the backups in a destination, oldest first. Needs no cluster and no key.

    The backups of one cluster are ordered by the writes that they hold, whatever their dates.
    With continuous backups, this also shows the periods that can be restored. If the backups have
    forked, it shows each history."""
    out, listing = output_of(ctx, output), list_backups(destination)
    periods, everything = list(restorable_periods(listing)), listing.histories
    is_known = not any(one.error for one in everything)
    forks = [
        describe_history(one, listing, "restore", ())
        for one in everything
        if is_known and rivals_of(one, everything)
    ]
    if out.is_json:
        problems = [{"path": path, "error": error} for path, error in listing.problems.items()]
        backups = [_as_json(info) for info in listing.backups]
        out.json(
            {"backups": backups, "restorable": periods, "problems": problems, "histories": forks}
        )
        return
    out.table(
        (
            "file",
            Column("created", rank=1),
            "revision",
            "size",
            Column("source", rank=2),
            Column("key", rank=3),
        ),
        [
            (
                info.path.replace("\\", "/").rpartition("/")[2],
                utc_time(info.manifest.created_unix_ms),
                info.manifest.revision,
                byte_count(info.bytes),
                info.manifest.source,
                info.key_id or "none",
            )
            for info in listing.backups
        ],
        f"no backups in {destination}",
    )
    for one in periods:
        out.line(
            f"restorable: {iso_time(one['from_unix_ms'])} to {iso_time(one['until_unix_ms'])} "
            f"(cluster {one['cluster_id']}, series {one['series']})"
        )
    if forks:
        note("warning: the backups have forked, so a restore must choose a history")
    for line in history_lines(forks):
        out.line(line)
    for error in listing.problems.values():
        note(f"warning: {error}")


@app.command("verify", cls=PlainCommand)
def verify(
    ctx: typer.Context,
    file: Annotated[str, typer.Argument(metavar="FILE", help="A backup's path or s3:// URL.")],
    key_file: KeyFile = None,
    output: OutputOption = None,
) -> None:
    """Load a backup, and check its checksums, its values, its run history and its state digest.

    Needs no cluster, but as much memory as a node."""
    from coord.node.recovery import verify as verification

    out = output_of(ctx, output)
    with open_backup(file, key_in(key_file)) as reader:
        summary = verification.verify_once(reader)
    info, manifest = reader.info(), reader.manifest
    if out.is_json:
        out.json(
            {
                **_as_json(info),
                "digest": summary.digest,
                "values": summary.values,
                "history_runs": reader.history_runs,
            }
        )
    else:
        out.line(
            f"ok: cluster {manifest.cluster_id}, revision {manifest.revision}, taken "
            f"{utc_time(manifest.created_unix_ms)}, digest {summary.digest}"
        )
        if reader.history_runs is not None:
            out.line(f"history: {counted(reader.history_runs, 'run')}")
    warn_if_incomplete(info)


@app.command("restore", cls=PlainCommand)
def restore(
    ctx: typer.Context,
    file: Annotated[str, typer.Argument(metavar="FILE", help="A backup's path or s3:// URL.")],
    config: Annotated[
        Path, typer.Option(metavar="FILE", help="Configuration file of the node to restore.")
    ],
    key_file: KeyFile = None,
    output: OutputOption = None,
) -> None:
    """Restore a backup into a node's empty data directory.

    Run this with the same file for every member in the configuration, then start them all. They
    form a new cluster of the same name, which is on hold until `coord cluster resume`. The key of
    an encrypted backup defaults to the configuration's `backup_key_file`."""
    require_posix("coord backup restore")
    from coord.node.recovery.backups import restore_file

    take_interrupts()
    out, (settings, target) = output_of(ctx, output), node_in(config)
    if key_file is None and settings.backup_key_file is not None:
        if is_encrypted(file):
            key_file = settings.backup_key_file
        else:
            note(
                "warning: the backup is not encrypted, so backup_key_file cannot prove that it is "
                "authentic"
            )
    info = restore_file(file, key_in(key_file), target)
    report_restore(out, info, settings)
    warn_about_owner(target.data_dir)
    warn_if_incomplete(info)


@remote(app, "confirm-move")
async def confirm_move(cli: Remote) -> None:
    """Confirm that the cluster has moved, and is not a copy.

    After all nodes have started on other hosts or in other directories, the cluster prunes none of
    its earlier backups, and `--from` asks which history to use. This command ends both. Never run
    it on a copy, which would then delete the original's backups."""
    async with cli.client() as client:
        await client.backups.confirm_move()
    if cli.out.is_json:
        cli.out.json({"confirmed": True})
    else:
        cli.out.line("confirmed the move; the cluster prunes its earlier backups again")


@app.command("keygen", cls=PlainCommand)
def keygen(
    ctx: typer.Context,
    file: Annotated[Path, typer.Argument(metavar="FILE", help="The key file to create.")],
    output: OutputOption = None,
) -> None:
    """Create a key file for encrypting backups."""
    out, key = output_of(ctx, output), create_key(file)
    if out.is_json:
        out.json({"path": str(file), "key_id": key.id})
    else:
        out.line(f"wrote key {key.id} to {file}; keep a copy, because it cannot be recovered")


@contextmanager
def _cleanup_on_sigterm() -> Iterator[None]:
    """Treat SIGTERM and SIGHUP like Ctrl-C, so that a job that is ended leaves no files behind."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    numbers = [signal.SIGTERM]
    if hasattr(signal, "SIGHUP") and signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # nohup
        numbers.append(signal.SIGHUP)
    before = {one: signal.signal(one, signal.default_int_handler) for one in numbers}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def warn_if_incomplete(info: BackupInfo) -> None:
    """Say what a backup lacks, or may lack."""
    if info.missing_values:
        note(
            f"warning: this backup lacks {counted(info.missing_values, 'large value')} of which "
            "no intact copy was found; after a restore, reading one fails with VALUE_LOST"
        )
    _warn_if_stale(info.manifest)


def _warn_if_stale(manifest: Manifest) -> None:
    """Say what a backup may lack if no quorum confirmed its state."""
    if manifest.source == QUORUM:
        return
    kind = "warning"
    last_write = f"its last log entry is from {utc_time(manifest.state_unix_ms)}"
    if manifest.source == DIRECTORY:
        origin = f"the data directory of node {manifest.node_id}"
    else:
        origin = f"node {manifest.node_id} without a quorum"
    if manifest.max_age_ms is None:
        risk = "any writes that the cluster accepted after that are missing"
    elif manifest.max_age_ms or manifest.source != DIRECTORY:
        age = duration(manifest.max_age_ms)
        risk = f"the state was up to {age} old, so writes from that period may be missing"
    else:
        kind, risk = "note", "it was the only voter, so no acknowledged write is missing"
    note(f"{kind}: this backup was taken from {origin}; {last_write}, and {risk}")


def _as_json(info: BackupInfo) -> dict[str, Any]:
    return {
        "path": info.path,
        "bytes": info.bytes,
        **asdict(info.manifest),
        "key_id": info.key_id,
        "missing_values": info.missing_values,
    }
