"""Bugs in shared locks, semaphores, barriers and fenced writes."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_TRANSITIONS: Final = "coord/core/locks/transitions.py"
_CORE: Final = "tests/unit/core/test_shares.py"
_CONTENDERS: Final = "coord/client/primitives/contenders.py"
_CLEANUP: Final = "tests/property/test_client_cleanup.py"
_CLIENT: Final = "tests/integration/test_primitives.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "readers-overtake-a-writer",
        "coord/core/locks/commands.py",
        " and not waiter_count(tables, name):",
        ":",
        _CORE,
    ),
    mutant(
        "claim-releases-the-lock-of-its-run",
        "coord/core/locks/of_runs.py",
        "            regrant(ctx, tables, lock)\n        elif",
        "            release(ctx, tables, lock)\n        elif",
        "tests/unit/chaos/test_transfers.py",
    ),
    mutant(
        "cancellation-does-not-wait-for-the-worker",
        "coord/core/tasks/lifecycle/ending.py",
        "    stopping.begin(ctx, tables, task)\n",
        "",
        "tests/unit/core/test_stopping.py",
    ),
    mutant(
        "any-user-confirms-a-stop",
        "coord/core/tasks/attempts/stopping.py",
        ".belongs_to(ctx.caller)",
        ".belongs_to(None)",
        "tests/unit/core/test_stopping.py",
    ),
    mutant(
        "lock-passes-on-before-the-children-are-cancelled",
        "coord/core/run_locks/jobs.py",
        "return task is None or task.state is CANCELLED",
        "return False",
        "tests/unit/core/test_stopping.py",
    ),
    mutant("writer-ignores-readers", _TRANSITIONS, "return not used", "return True", _CORE),
    mutant(
        "semaphore-ignores-the-new-permits",
        _TRANSITIONS,
        "used + contender.permits <=",
        "used <",
        _CORE,
    ),
    mutant(
        "barrier-opens-one-party-early",
        _TRANSITIONS,
        "waiter_count(tables, name) >= contender.limit",
        "waiter_count(tables, name) + 1 >= contender.limit",
        _CORE,
    ),
    mutant(
        "any-lease-passes-a-fence",
        "coord/core/fences.py",
        "task.lease is not None and task.token == fence.fencing_token",
        "task.lease is not None",
        _CORE,
    ),
    mutant("overdue-fence-holds", "coord/core/fences.py", "settle=_settle,", "", _CORE),
    mutant(
        "cleanup-overlaps-a-retry",
        _CONTENDERS,
        "own = self._leaving.get(key) or self._releases.get(key)",
        "own = self._releases.get(key)",
        _CLEANUP,
    ),
    mutant(
        "waiter-stays-after-a-definite-error",
        _CONTENDERS,
        "except BaseException:\n            self.in_doubt = True",
        "except BaseException as error:\n"
        "            self.in_doubt |= method is RELEASE_LOCK or not getattr(error, 'definite', 0)",
        _CLEANUP,
    ),
    mutant(
        "failed-release-is-forgotten",
        _CONTENDERS,
        "self.in_doubt = True",
        "self.in_doubt |= method is not RELEASE_LOCK",
        _CLEANUP,
    ),
    mutant(
        "cancelled-call-is-not-undone",
        _CONTENDERS,
        "except BaseException:",
        "except CoordError:",
        _CLEANUP,
    ),
    mutant(
        "cleanup-is-tried-once",
        _CONTENDERS,
        "if not (error.retryable or isinstance(error, (IndefiniteError, *_REFUSALS))):",
        "if error:",
        _CLEANUP,
    ),
    mutant(
        "cleanup-releases-an-earlier-grant",
        _CONTENDERS,
        "if contender.calls or contender.token:",
        "if contender.calls or (contender.token and not contender.in_doubt):",
        _CLEANUP,
    ),
    mutant(
        "late-request-follows-its-cleanup",
        _CONTENDERS,
        "while sequences := self._may_arrive():",
        "while sequences := []:",
        _CLEANUP,
    ),
    mutant(
        "interrupted-thread-keeps-its-grant",
        "coord/client/sync/loop.py",
        "if grant.is_new:",
        "if False:",
        "tests/integration/test_blocking_cleanup.py",
    ),
    mutant(
        "holder-is-not-told-of-its-loss",
        "coord/client/primitives/losses.py",
        "self._on_lost(token)",
        "self.remove(token)",
        _CLIENT,
    ),
)
