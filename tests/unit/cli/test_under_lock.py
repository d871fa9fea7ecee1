"""The deadlines and exit codes of a command under a lock."""

from __future__ import annotations

import time
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from coord.cli.exits import CommandError
from coord.cli.keys.under_lock import Ended, _Lease, run_under
from coord.client.lost import LostEvent


def grant():
    until_s = time.monotonic() + 60
    return SimpleNamespace(
        name="l", fencing_token=7, ttl_ms=60_000, lost=LostEvent(lambda: until_s)
    )


@pytest.mark.parametrize(("grace_s", "margin_s"), [(0.04, 0.02), (1, 0.5), (5, 1), (10, 1)])
async def test_sigkill_comes_before_the_lease_ends(grace_s, margin_s):
    guarded, held = Mock(), grant()
    _Lease(guarded, held, grace_s).tell()
    end_s = held.lost.until_s
    guarded.set_lease.assert_called_once_with(end_s - grace_s, end_s - margin_s)


@pytest.mark.parametrize(("line", "code"), [("exit $COORD_FENCING_TOKEN", 7), ("kill -9 $$", 137)])
async def test_the_exit_code_is_that_of_a_shell(line, code):
    assert await run_under(["sh", "-c", line], grant(), {}) == Ended(code, for_the_lease=False)


@pytest.mark.parametrize(("text", "error"), [("#!/no/such", "not found"), ("\0", "cannot run")])
async def test_a_command_that_cannot_run(tmp_path, text, error):
    (script := tmp_path / "script").write_text(text)
    script.chmod(0o755)
    with pytest.raises(CommandError, match=error):
        await run_under([str(script)], grant(), {})
