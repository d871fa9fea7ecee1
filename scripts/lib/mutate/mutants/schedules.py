"""Bugs in schedules."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_FIRING: Final = "coord/core/schedules/firing.py"
_CORE: Final = "tests/unit/node/runtime/schedules/test_model.py"
_CLUSTER: Final = "tests/unit/node/runtime/schedules/test_schedules.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "outdated-due-times-are-accepted",
        _FIRING,
        "if ctx.on_hold or command.mod_revision != schedule.mod_revision:",
        "if ctx.on_hold:",
        _CORE,
    ),
    mutant(
        "a-due-time-fires-early",
        _FIRING,
        "return not times or schedule.start_ms(times[-1]) <= ctx.wall_ms",
        "return True",
        _CORE,
    ),
    mutant(
        "a-resume-follows-the-clock-back",
        "coord/core/schedules/changes.py",
        "max(schedule.after_ms, ctx.wall_ms)",
        "ctx.wall_ms",
        _CORE,
    ),
    mutant(
        "a-schedule-outlasts-its-authors-rights",
        "coord/core/schedules/runs.py",
        "return check_rights(tables, grants, ctx.namespace, target) or grants",
        "return grants",
        _CLUSTER,
    ),
    mutant(
        "a-repeated-hour-fires-twice",
        "coord/common/cron.py",
        "if due_ms > after_ms:",
        "if True:",
        "tests/unit/common/test_cron.py",
    ),
)
