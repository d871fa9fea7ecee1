"""Bugs with which a blob is lost, leaks, or is read wrongly."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_NAMED: Final = "tests/unit/testing/test_blobs.py"
_EDGES: Final = "tests/unit/testing/test_large_value_edges.py"
_VALUES: Final = "tests/unit/testing/test_large_values.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "reader-mixes-two-versions-of-a-blob",
        "coord/node/rpc/services/blobs.py",
        "if request.version and request.version != info.version:",
        "if False:",
        f"{_NAMED}::test_a_reader_never_gets_a_mix_or_a_short_stream",
    ),
    mutant(
        "uploads-are-not-paced",
        "coord/node/rpc/services/blobs.py",
        "_CHUNKS_IN_FLIGHT: Final = 1",
        "_CHUNKS_IN_FLIGHT: Final = 64",
        f"{_NAMED}::test_concurrent_uploads_put_one_chunk_at_a_time_into_the_log",
    ),
    mutant(
        "abandoned-upload-stays",
        "coord/core/attachments/commands.py",
        "ctx.timers.arm(UPLOAD_TIMER, serial, content.expires_at_ms)",
        "pass",
        f"{_NAMED}::test_an_abandoned_upload_expires",
    ),
    mutant(
        "pointer-attaches-another-users-upload",
        "coord/core/blobs/attaching.py",
        'return "" if ctx.caller is None else ctx.caller.user',
        'return ""',
        f"{_VALUES}::test_knowing_a_pointer_grants_nothing",
    ),
    mutant(
        "workflow-accepts-a-stray-pointer",
        "coord/core/blobs/attaching.py",
        "if _has_mark(result) and not is_pointer(result):",
        "if False:",
        f"{_EDGES}::test_a_workflow_refuses_bytes_that_readers_would_misread",
    ),
    mutant(
        "large-input-skips-its-schema",
        "coord/node/rpc/services/workflows/schemas.py",
        "await self._compare_upload(call, schema, command.input)",
        "pass",
        f"{_EDGES}::test_a_large_input_is_checked_against_the_schema",
    ),
    mutant(
        "fork-loses-large-outcomes",
        "coord/core/journal/forking.py",
        "pass_on(blobs, source.serial, fork.serial, entry.outcome, OUTCOME)",
        "pass",
        f"{_VALUES}::test_steps_effects_and_children_replay_after_a_crash_and_in_a_fork",
    ),
    mutant(
        "unasked-pointer-is-returned",
        "coord/node/rpc/services/pointer_guard.py",
        "raise errors.large_value()",
        "pass",
        f"{_VALUES}::test_callers_without_pointers_get_an_error_or_no_task",
    ),
)
