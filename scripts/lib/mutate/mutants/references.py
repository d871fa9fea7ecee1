"""Bugs in references to values, their conversion and their compression."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_CORE: Final = "tests/unit/core/test_references.py"
_READS: Final = "tests/integration/test_value_reads.py"
_COMPRESSION: Final = "tests/integration/test_compression.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "placeholder-is-sent",
        "coord/node/rpc/value_reads.py",
        "if not self._missing:\n                    return result",
        "if True:\n                    return result",
        _READS,
    ),
    mutant(
        "claim-sends-a-placeholder",
        "coord/node/rpc/services/tasks/claims.py",
        "if not unreadable and not reader.has_missed:",
        "if not unreadable:",
        _READS,
    ),
    mutant(
        "unreachable-value-kills-its-task",
        "coord/node/rpc/services/tasks/claims.py",
        "if error.lost:",
        "if True:",
        _READS,
    ),
    mutant(
        "conversion-skips-a-row",
        "coord/core/conversion/domain.py",
        "inclusive=(True, True)",
        "inclusive=(False, True)",
        _CORE,
    ),
    mutant(
        "digest-depends-on-the-form",
        "coord/core/base/values.py",
        "value.crc ^ _shifted(crc, value.size)",
        "value.crc ^ crc",
        _CORE,
    ),
    mutant(
        "key-from-the-client-is-trusted",
        "coord/node/codec/compressed.py",
        "one.key = key_of(",
        "one.key = one.key or key_of(",
        _COMPRESSION,
    ),
    mutant(
        "frame-decides-how-much-is-decompressed",
        "coord/node/codec/values.py",
        "if zstandard.frame_content_size(frame) != size:",
        "if False:",
        _COMPRESSION,
    ),
)
