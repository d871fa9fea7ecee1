"""Definition digests, which clients and nodes compute identically."""

from __future__ import annotations

from hashlib import sha256
from typing import Final

from coord.common.task_options.table import OPTIONS
from coord.pb import workflow_pb2 as pb

DIGEST_LENGTH: Final = 64
_ADVISORY: Final = tuple(one.name for one in OPTIONS if one.advisory)


def canonical_bytes(definition: pb.WorkflowDefinition) -> bytes:
    """Return the canonical encoding used to store and hash a definition: fields sorted by number,
    maps sorted by key, and no unknown fields. Advisory task options, such as the payload form, are
    omitted, so they never change the digest."""
    known = pb.WorkflowDefinition()
    known.CopyFrom(definition)
    known.DiscardUnknownFields()
    for node in known.nodes:
        for work in (node.task, node.compensate):
            for name in _ADVISORY:
                if getattr(work.task, name):
                    work.task.ClearField(name)
    return known.SerializeToString(deterministic=True)


def digest_of(definition: pb.WorkflowDefinition) -> str:
    """Return the content hash that identifies a definition."""
    return digest_of_bytes(canonical_bytes(definition))


def digest_of_bytes(source: bytes) -> str:
    """Return the SHA-256 of the canonical bytes of a definition, in hexadecimal."""
    return sha256(source).hexdigest()
