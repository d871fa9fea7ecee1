"""The digests of the commands about workflows: see `coord.core.domain.Registry.digest_of`."""

from __future__ import annotations

from typing import Final

from coord.core.base.digests import Mix, mix_bytes, mix_plain
from coord.core.tasks.legacy import mix_items
from coord.core.workflows.commands import (
    ControlNode,
    ControlWorkflow,
    Decide,
    DeleteDefinition,
    ForkWorkflow,
    PutDefinition,
    RedriveWorkflow,
    SignalWorkflow,
    StartWorkflow,
    UpgradeWorkflow,
)


def _put(crc: int, m: PutDefinition) -> int:
    return mix_plain(crc, (m.digest,))


def _delete(crc: int, m: DeleteDefinition) -> int:
    return mix_plain(crc, (m.digest,))


def _start(crc: int, m: StartWorkflow) -> int:
    told = (m.id, m.definition, m.attributes, m.retention_ms)
    if m.parent is not None:
        crc = mix_plain(crc, tuple(m.parent))
    if m.version is not None:
        crc = mix_plain(crc, tuple(m.version))
    return mix_bytes(mix_plain(crc, told), m.input)


def _signal(crc: int, m: SignalWorkflow) -> int:
    return mix_bytes(mix_plain(crc, (m.id, m.name, m.signal_id)), m.value)


def _decide(crc: int, m: Decide) -> int:
    return mix_bytes(mix_plain(crc, (m.id, m.node, m.approve, m.by)), m.answer)


def _control(crc: int, m: ControlWorkflow) -> int:
    return mix_plain(crc, (m.id, m.control, m.reason, m.grace_ms))


def _control_node(crc: int, m: ControlNode) -> int:
    told = (m.id, m.node, m.control, m.facts, m.reason)
    return mix_items(mix_bytes(mix_plain(crc, told), m.result), m.items)


def _upgrade(crc: int, m: UpgradeWorkflow) -> int:
    return mix_plain(crc, (m.id, m.definition, *(m.version or ())))


def _redrive(crc: int, m: RedriveWorkflow) -> int:
    return mix_plain(crc, (m.id, m.reason))


def _fork(crc: int, m: ForkWorkflow) -> int:
    told = (m.id, m.node, m.new_id, m.definition, m.input is None, *(m.version or ()))
    return mix_bytes(mix_plain(crc, told), m.input or b"")


DIGESTS: Final[dict[type, Mix]] = {
    PutDefinition: _put,
    DeleteDefinition: _delete,
    StartWorkflow: _start,
    SignalWorkflow: _signal,
    Decide: _decide,
    ControlWorkflow: _control,
    ControlNode: _control_node,
    UpgradeWorkflow: _upgrade,
    RedriveWorkflow: _redrive,
    ForkWorkflow: _fork,
}
