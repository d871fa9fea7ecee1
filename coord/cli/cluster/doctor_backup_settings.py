"""Compares the backup settings of the nodes, since any of them may become the leader."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

lazy from coord.client.cluster_types import NodeDiagnosis

_SAME_SETTINGS: Final = "Give every node the same backup settings, and restart this one."
_SAME_KEY: Final = (
    "Copy the current key file to every node, with mode 0600, and set backup_key_file. Keep any "
    "other key for as long as you keep backups that it has encrypted."
)


class Difference(NamedTuple):
    """A setting of one node that would change or stop the backups while it leads."""

    message: str
    advice: str
    node: str


def differences(nodes: Sequence[NodeDiagnosis], leader: str) -> Iterator[Difference]:
    """Compare each node with the leader. If the leader lacks a setting, or did not report it, the
    first node that has it takes its place."""
    ranked = sorted(nodes, key=lambda one: (one.id != leader, one.id))
    scheduled = [one for one in ranked if one.backup_destination]
    if not scheduled:
        return
    model = scheduled[0]
    keyed = next((one for one in scheduled if one.backup_key_id), None)
    continuous = next((one for one in scheduled if one.backup_log_interval_ms), None)

    def name(one: NodeDiagnosis) -> str:
        return f"the leader {one.id}" if one.id == leader else one.id

    for one in ranked:
        if not one.backup_destination:
            message = f"{one.id} has no backup_destination, so it cannot take backups"
            yield Difference(message, _SAME_SETTINGS, one.id)
            continue
        if one.backup_destination != model.backup_destination:
            message = (
                f"{one.id} has the backup_destination {one.backup_destination}, but {name(model)} "
                f"has {model.backup_destination}"
            )
            yield Difference(message, _SAME_SETTINGS, one.id)
        if continuous and not one.backup_log_interval_ms:
            message = (
                f"{one.id} has no backup_log_interval_ms, so continuous backup stops while it leads"
            )
            yield Difference(message, _SAME_SETTINGS, one.id)
        if one.backup_key_error:
            message = f"{one.id} cannot use its backup key: {one.backup_key_error}"
            yield Difference(message, _SAME_KEY, one.id)
        elif keyed and not one.backup_key_id:
            message = (
                f"{one.id} has no backup_key_file, unlike {name(keyed)}, so it cannot take "
                "encrypted backups"
            )
            yield Difference(message, _SAME_KEY, one.id)
        elif keyed and one.backup_key_id != keyed.backup_key_id:
            message = (
                f"{one.id} has the backup key with the ID {one.backup_key_id}, but {name(keyed)} "
                f"has {keyed.backup_key_id}"
            )
            yield Difference(message, _SAME_KEY, one.id)
