"""What `coord backup restore`, `coord local up --restore` and `coord recover` have in common."""

from __future__ import annotations

import json
import os
import time
from pathlib import Path
from typing import Any, Final

from coord.cli.exits import USAGE, CommandError
from coord.cli.output import Output, note, utc_time
from coord.common.advice import command_line

# Loaded on first use, because they slow down every other command.
lazy from coord.node.config import ConfigError, ServerConfig, load_config
lazy from coord.node.recovery.backups import has_other_voters, level_after
lazy from coord.node.recovery.seed import Target
lazy from coord.storage.backup.manifest import BackupInfo, Manifest

_CLOCK_SKEW_MS: Final = 60_000


def node_in(file: Path) -> tuple[ServerConfig, Target]:
    """Return the settings of a node as `coord serve --config` reads them."""
    try:
        config = load_config(config_file=file)
    except ConfigError as error:
        raise CommandError("; ".join(error.lines), USAGE) from error
    if config.in_memory or config.data_dir is None:
        raise CommandError(f"{file} is for a node without a data directory; unset in_memory", USAGE)
    secured = config.tls_dir is not None
    return config, Target(config.data_dir, config.cluster_id, config.node_id, secured)


def warn_about_owner(data_dir: Path) -> None:
    """Warn if root has written files for a node that probably runs as another user."""
    if os.geteuid() != 0:
        return
    path = data_dir.resolve()
    if owner := path.stat().st_uid or path.parent.stat().st_uid:
        note(
            "warning: the new files belong to root; if the node runs as another user, run: "
            + command_line("chown -R", owner, str(path))
        )


def warnings_for(state_unix_ms: int, source: str = "the backup") -> list[str]:
    """Return what the operator must know before resuming a state that was last changed then."""
    found = [
        "The cluster starts on hold: it assigns no tasks, runs no task, workflow or retention "
        f"timers, and takes no scheduled backups. Effects that ran after {source} are unknown and "
        "could repeat. Check them, then run `coord cluster resume`.",
        f"Tokens and certificates revoked since {source} are valid again, and so are old passwords "
        "and roles. Repeat those changes.",
        "Keep the old cluster stopped. New IDs and fencing tokens are above the old ones only if "
        "it is, and if the clocks of the nodes are correct.",
    ]
    if time.time() * 1000 < state_unix_ms - _CLOCK_SKEW_MS:
        found.append(
            f"This machine's clock is behind the time of {source} ({utc_time(state_unix_ms)}). "
            "Correct the clocks before you start the nodes."
        )
    return found


def restored_facts(manifest: Manifest) -> dict[str, Any]:
    """Return the result of a restore, for JSON output."""
    return {
        "cluster_id": manifest.cluster_id,
        "revision": manifest.revision,
        "level": manifest.level,
        "created_unix_ms": manifest.created_unix_ms,
        "on_hold": True,
        "warnings": warnings_for(manifest.state_unix_ms),
    }


def restored_lines(manifest: Manifest, where: object) -> list[str]:
    """Return the result of a restore, for people."""
    lines = [
        f"restored revision {manifest.revision} of cluster {manifest.cluster_id}, taken "
        f"{utc_time(manifest.created_unix_ms)}, into {where}"
    ]
    if (level := level_after(manifest)) > manifest.level:
        lines.append(
            f"The feature level rises from {manifest.level} to {level}, so older versions "
            "cannot run the restored cluster."
        )
    return lines + warnings_for(manifest.state_unix_ms)


def report_restore(out: Output, info: BackupInfo, settings: ServerConfig) -> None:
    """Print the result of restoring one node, and what its new cluster needs in order to form."""
    manifest, members = info.manifest, settings.cluster_members()
    if out.is_json:
        own = {
            "node_id": settings.node_id,
            "data_dir": str(settings.data_dir),
            "members": [one.node_id for one in members],
        }
        out.json({**own, **restored_facts(manifest), "missing_values": info.missing_values})
    else:
        for line in restored_lines(manifest, settings.data_dir):
            out.line(line)
        if others := [one.node_id for one in members if one.node_id != settings.node_id]:
            out.line(f"Next, restore the same file on {', '.join(others)}, and start all members.")
            listed = ", ".join(f"{one.node_id} at {one.peer_address}" for one in members)
            out.line(
                f"The cluster forms only when all of these are up: {listed}. If a host was "
                "replaced, first correct `members` in every node's configuration."
            )
    if has_other_voters(manifest, members):
        note(
            "warning: the configuration lists other members or addresses than the cluster had at "
            "the time of the backup. Unless you intend that, set this on every node, and then "
            f"start or restart them: members = {json.dumps(manifest.voters.split(';'))}"
        )
