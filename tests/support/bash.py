"""Runs a snippet of the manual in Bash, which continues after a failure as a terminal does."""

from __future__ import annotations

import asyncio
import io
import re
import sys
from contextlib import redirect_stdout

from structlog.testing import capture_logs

from tests.support.coord_command import bare_environment
from tests.support.pages import Shell

# Sends a command to the test, and waits for its exit code. Other output goes to stderr.
_PRELUDE = r"""
exec 3>&1 4<&0 1>&2 </dev/null
forward() { printf '%s\037' "$@" >&3; printf '\0' >&3; read -r code <&4; return "$code"; }
"""


async def paste(shell: Shell, script: str, *, fails: bool = False) -> str:
    """Run a snippet with the variables and programs of `shell`, and return what these programs
    print. A program fails by raising AssertionError. With `fails`, the snippet must stop there."""
    functions = "".join(f'{name}() {{ forward {name} "$@"; }}\n' for name in shell.programs)
    bash = await asyncio.create_subprocess_exec(
        *("bash", "-c", _PRELUDE + functions + script),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        env=bare_environment(**shell.variables),
    )
    assert bash.stdin is not None
    assert bash.stdout is not None
    out, failure = io.TextIOWrapper(io.BytesIO()), ""
    try:
        while first := await bash.stdout.read(1):
            request = first + await bash.stdout.readuntil(b"\0")
            program, *arguments, _ = request.decode().split("\x1f")
            assert not failure, f"{program} {arguments} ran after a failure: {failure}"
            try:
                with redirect_stdout(out), capture_logs():
                    await shell.programs[program](*arguments)
            except AssertionError as error:
                failure = repr(error)
                print(error, file=sys.stderr)
            bash.stdin.write(b"1\n" if failure else b"0\n")
    finally:
        bash.stdin.close()
        code = await bash.wait()
    assert bool(code) == bool(failure) == fails, f"exit code {code}: {failure}"
    out.seek(0)
    return out.read()


def last_backup(printed: str) -> str:
    """Return the last name or path of a backup, exactly as a command printed it."""
    return re.findall(r"\S+\.backup\b", printed)[-1]
