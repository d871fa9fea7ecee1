"""The `chaos` command. Exit codes: 0 valid, 1 invalid, 2 unknown, wrong usage or a failure of the
harness."""

from __future__ import annotations

import sys
import tempfile
import traceback
from typing import Annotated

import typer

from chaos.commands import check, conformance, matrix, restore, run, selftest, sim
from coord.common.terminal.entry import (
    INTERRUPTED,
    USAGE,
    WrongUsageError,
    complain,
    run_app,
)
from coord.common.terminal.help import PlainGroup
from coord.common.terminal.interrupts import take_interrupts
from coord.common.terminal.options import version_of
from coord.common.terminal.systems import is_posix, needs_posix
from coord.common.terminal.text import gist, os_reason

HARNESS_FAILED = 2

app = typer.Typer(
    name="chaos",
    cls=PlainGroup,
    help="Inject faults into a test cluster and check what its clients observed.",
    no_args_is_help=True,
    rich_markup_mode=None,
    pretty_exceptions_enable=False,
)


@app.callback()
def root(
    _version: Annotated[bool, version_of("chaos")] = False,
) -> None:
    """Inject faults into a test cluster and check what its clients observed.

    Exit codes: 0 valid, 1 invalid, 2 unknown, usage error or harness failure."""


for command in (run, conformance, check, matrix, restore, sim, selftest):
    command.register(app)


def main(name: str = "chaos") -> None:
    """Run the `chaos` command. A failure of the harness itself is not a verdict, so it exits with
    2."""
    take_interrupts()
    sys.exit(_run(name))


def _run(name: str) -> int:
    if not is_posix():
        complain(needs_posix(name))
        return HARNESS_FAILED
    try:
        return run_app(app, name)
    except WrongUsageError as error:
        complain(str(error))
        return USAGE
    except KeyboardInterrupt:
        return INTERRUPTED
    except BrokenPipeError:
        pass  # the reader has left, as `head` does
    except OSError as error:
        complain(os_reason(error))
    except Exception as error:
        what = f"{type(error).__name__}: {gist(str(error))}"
        complain(f"the harness failed: {what}; the traceback is in {_keep_traceback()}")
    return HARNESS_FAILED


def _keep_traceback() -> str:
    with tempfile.NamedTemporaryFile(
        "w", prefix="chaos-failure-", suffix=".txt", delete=False, encoding="utf-8"
    ) as file:
        traceback.print_exc(file=file)
    return file.name
