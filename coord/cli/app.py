"""The `coord` command: its common options, its groups of commands, and what becomes of errors.

A module with commands is imported when one of them is asked for. All of them together take several
times as long as a short command.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from importlib import import_module
from typing import Annotated, Any

import typer

from coord.cli.catalog import MODULES, SECTIONS
from coord.cli.common import (
    Common,
    CredentialsOption,
    EndpointsOption,
    NamespaceOption,
    OutputOption,
    TimeoutOption,
    TokenOption,
)
from coord.cli.exits import INTERRUPTED, REFUSED, USAGE, CommandError, explain
from coord.common.terminal.entry import WrongUsageError, complain, run_app
from coord.common.terminal.help import PlainGroup, write_options
from coord.common.terminal.imports import without_collections
from coord.common.terminal.options import version_of
from coord.common.terminal.text import os_reason
from coord.node.recovery.errors import RecoveryError
from coord.storage.backup.errors import BackupError
lazy from coord.client.transport.errors import CoordError

# "\b" keeps the lines of the next paragraph as they are.
_INTRODUCTION = """A replicated coordination store for fleets of agents.

\b
Start a cluster:  coord local up
Submit a task:    coord task submit -q jobs --payload hello
Claim it by hand: coord task claim -q jobs
Start a worker:   agentnode run agent.py ('coord new NAME' creates one)"""


class LazyCommands(PlainGroup):
    """The commands in `MODULES`, each imported when it is asked for."""

    def list_commands(self, ctx: Any) -> list[str]:
        """Return the names of all commands."""
        return list(MODULES)

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Parse the common options. For the first of them, typer imports Pydantic."""
        with without_collections():
            return super().parse_args(ctx, args)

    def format_options(self, ctx: Any, formatter: Any) -> None:
        """Write the commands by section, without importing any, and then the options."""
        width = max(map(len, MODULES))
        for title, rows in SECTIONS.items():
            with formatter.section(title):
                formatter.write_dl([(name.ljust(width), summary) for name, _, summary in rows])
        write_options(self, ctx, formatter)

    def get_command(self, ctx: Any, cmd_name: str) -> Any:
        """Return a command, or None if there is none of this name. Then all are imported, because
        the complaint suggests similar ones."""
        with without_collections():
            for name in (cmd_name,) if cmd_name in MODULES else MODULES:
                if name not in self.commands:
                    self.commands.update(_commands_in(MODULES[name]))
        return self.commands.get(cmd_name)


def common_options(
    ctx: typer.Context,
    endpoints: EndpointsOption = None,
    output: OutputOption = None,
    timeout_ms: TimeoutOption = None,
    token: TokenOption = None,
    credentials: CredentialsOption = None,
    namespace: NamespaceOption = None,
    _version: Annotated[bool, version_of("coord")] = False,
) -> None:
    """Read the options before the command's name. The same options after its name override them."""
    endpoints = endpoints or os.environ.get("COORD_ENDPOINTS", "").strip() or None
    ctx.obj = Common(endpoints, output, timeout_ms, token, credentials, namespace)


def _empty_app() -> typer.Typer:
    app = typer.Typer(
        name="coord",
        cls=LazyCommands,
        help=_INTRODUCTION,
        epilog="Run 'coord COMMAND --help' for a command's options and subcommands.",
        no_args_is_help=True,
        rich_markup_mode=None,
        pretty_exceptions_enable=False,
    )
    app.callback()(common_options)
    return app


def _commands_in(module_name: str) -> Mapping[str, Any]:
    part = typer.Typer(rich_markup_mode=None)
    _register(module_name, part)
    return typer.main.get_group(part).commands


def _register(module_name: str, app: typer.Typer) -> None:
    """Import a module, and add its commands."""
    module = import_module(f"coord.cli.{module_name}")
    if hasattr(module, "register"):
        module.register(app)
    else:
        app.add_typer(module.app)


def whole_app() -> typer.Typer:
    """Return the application with all commands, for those who list them."""
    app = _empty_app()
    for module_name in dict.fromkeys(MODULES.values()):
        _register(module_name, app)
    return app


app = _empty_app()


def _run_explained() -> int:
    """Run the command, and turn an error of the client into a CommandError."""
    try:
        return run_app(app, "coord")
    except CommandError, WrongUsageError:
        raise
    except Exception as error:
        if isinstance(error, CoordError):
            raise explain(error) from error
        raise


def run() -> int:
    """Run the command in the arguments of this process, and return its exit code."""
    try:
        return _run_explained()
    except CommandError as error:
        failure = error
    except (BackupError, RecoveryError) as error:
        failure = CommandError(str(error))
    except WrongUsageError as error:
        failure = CommandError(str(error), USAGE)
    except UnicodeEncodeError:
        failure = CommandError("an argument is not valid UTF-8", USAGE)
    except ValueError as error:  # a number that the protocol has no room for
        failure = CommandError(str(error), USAGE)
    except BrokenPipeError:
        return REFUSED
    except OSError as error:
        failure = CommandError(os_reason(error))
    except EOFError as error:
        failure = CommandError(f"unexpected end of data: {error}".removesuffix(": "))
    except KeyboardInterrupt:
        return INTERRUPTED
    complain(str(failure))
    return failure.code
