"""The commands that talk to a cluster: their common options, their client and their errors."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Mapping
from typing import Annotated, Any, Concatenate, ParamSpec, TypeVar

import typer

from coord.cli.common import COMMON, DEFAULT_ENDPOINTS, Common
from coord.cli.common import OutputOption as OutputOption  # noqa: PLC0414 - goes with output_of
from coord.cli.exits import INTERRUPTED, UNREACHABLE, USAGE, CommandError, explain
from coord.cli.output import Format, Output, note
from coord.cli.selectors import refuse_empty_selectors, without_empty_filters
from coord.cli.task_ids import with_task_ids
from coord.cli.unreachable import no_node_text
from coord.cli.values import is_endpoint, text_argument
from coord.client.client import Client
from coord.common.advice import Option, command_line, has_command
from coord.common.terminal.help import PlainCommand, PlainGroup
from coord.common.terminal.options import whole
from coord.common.terminal.text import counted
from coord.embedded.directory import directory_of
from coord.security.credentials import Origin, origin_of
lazy from coord.client.embedded_store import store_for_command
lazy from coord.client.transport.errors import (
    CoordError,
    DeadlineError,
    NoLeaderError,
    TooStaleError,
    UnavailableError,
)

DEFAULT_TIMEOUT_MS = 10_000
LOOK_MS = 1_000

Revision = Annotated[
    int | None,
    whole(
        "--revision",
        high=(1 << 63) - 1,
        help="Fail unless the mod_revision, as shown by `get -o json`, still has this value.",
        show_default=False,
    ),
]


FindStore = Callable[[Origin, Mapping[str, Any]], str]
"""Returns the endpoint of the embedded store for a command with these arguments, or ""."""


def _usual_store(origin: Origin, _arguments: Mapping[str, Any]) -> str:
    return store_for_command("coord", origin)


class Remote:
    """The arguments of a command's body: a client, which is made when it is first used, and the
    output."""

    def __init__(
        self,
        common: Common,
        store: FindStore = _usual_store,
        arguments: Mapping[str, Any] | None = None,
    ) -> None:
        self.out = Output(common.output or Format.TABLE)
        self.origin = _origin(common)
        self.endpoints = check_endpoints(
            common.endpoints
            or self.origin.read().endpoints
            or store(self.origin, arguments or {})
            or DEFAULT_ENDPOINTS
        )
        self._endpoints_are_given = bool(common.endpoints)
        self.is_embedded = directory_of(self.endpoints) is not None
        self.timeout_ms = common.timeout_ms or DEFAULT_TIMEOUT_MS
        self.given_namespace = common.namespace
        self.timeout_is_given = common.timeout_ms is not None
        self.cut_note = ""  # printed after the output
        self.error_note = ""  # appended to the error, if the command fails

    def cut(
        self, found: list[T], limit: int, cursor: Callable[[T], Option] | None = None
    ) -> list[T]:
        """Return `limit` rows of a listing that asked for one more, and note whether it got more.
        `cursor` returns the option that continues after a row."""
        if len(found) > limit:
            last = found[limit - 1]
            remedy = f"use {command_line('', cursor(last))}" if cursor else "raise --limit"
            self.cut_note = f"showing the first {limit:,}; {remedy} to see more"
        return found[:limit]

    @property
    def namespace_note(self) -> str:
        """The reminder that a proposed command needs this one's --namespace too, or ""."""
        if not self.given_namespace:
            return ""
        return f"add {command_line('', ('--namespace', self.given_namespace))} to proposed commands"

    @property
    def more_json(self) -> dict[str, bool]:
        """The field that marks the JSON of a listing as cut."""
        return {"more": True} if self.cut_note else {}

    def client(self, *, usual_timeout_ms: int = 0, **settings: Any) -> Client:
        """Return a client. `usual_timeout_ms` is the timeout of this client, unless the user
        gives another one."""
        timeout_ms = self.timeout_ms
        if usual_timeout_ms and not self.timeout_is_given:
            timeout_ms = usual_timeout_ms
        settings = {"credentials": self.origin, "timeout_ms": timeout_ms, **settings}
        return Client(self.endpoints, name="coord", **settings)

    def no_node_error(self, error: UnavailableError | DeadlineError) -> CommandError:
        """Return the error for a status request that no node answered. Its advice names the
        setting that the endpoints came from, which may list only hosts that were replaced."""
        credentials = self.origin.read()
        setting = "--endpoints or COORD_ENDPOINTS"
        if not self._endpoints_are_given and credentials.endpoints:
            setting = f"`endpoints` in {self.origin.path}"
        advice = f"check that the nodes are running, and that {setting} lists a current member"
        if self.endpoints == DEFAULT_ENDPOINTS and not credentials.secure:
            advice = "check --endpoints, or start a local cluster with `coord local up`"
        if isinstance(error, DeadlineError):
            error = UnavailableError(f"{error} ({error.reason})", "DEADLINE")
        return CommandError(no_node_text(self.endpoints, error, advice), UNREACHABLE)


def _origin(common: Common) -> Origin:
    """Return where the credentials come from. Raises CredentialsError."""
    token = text_argument(common.token, "--token").strip() if common.token else ""
    if common.token and not token:
        note("warning: --token is empty, so the command runs as if it were not given")
    return origin_of(
        common.credentials,
        token=token,
        namespace=common.namespace or "",
        endpoints=(common.endpoints or "").split(",") if common.endpoints else (),
    )


P = ParamSpec("P")
T = TypeVar("T")
Body = Callable[Concatenate[Remote, P], Awaitable[None]]


def remote(
    app: typer.Typer,
    name: str,
    *,
    store: FindStore = _usual_store,
) -> Callable[[Body[P]], Body[P]]:
    """Register an async function as a command. Its first parameter is the Remote. The others are
    its options and arguments, to which the common options are added, except those of the same
    name. A parameter named `ctx` gets typer's context."""

    def register(body: Body[P]) -> Body[P]:
        own = list(inspect.signature(body, eval_str=True).parameters.values())[1:]
        taken = {parameter.name for parameter in own}
        shared = {name: option for name, option in COMMON.items() if name not in taken}

        def command(ctx: typer.Context, **values: Any) -> None:
            refuse_empty_selectors(ctx)
            values = without_empty_filters(ctx, values)
            common = Common(**{name: values.pop(name) for name in shared})
            if "ctx" in taken:
                values["ctx"] = ctx
            try:
                asyncio.run(_run(body, common.over(ctx.obj or Common()), store, values))
            except KeyboardInterrupt:
                raise typer.Exit(INTERRUPTED) from None

        parameters = [_parameter("ctx", typer.Context, inspect.Parameter.empty)]
        parameters += [one for one in own if one.name != "ctx"]
        parameters += [_parameter(name, option, None) for name, option in shared.items()]
        keyword_only = [p.replace(kind=inspect.Parameter.KEYWORD_ONLY) for p in parameters]
        vars(command)["__signature__"] = inspect.Signature(keyword_only)
        command.__annotations__ = {p.name: p.annotation for p in parameters}
        command.__doc__ = body.__doc__
        app.command(name, cls=PlainCommand)(command)
        return body

    return register


def output_of(ctx: typer.Context, output: Format | None) -> Output:
    """Return the output of a command that has `-o` but none of the other common options."""
    return Output(Common(output=output).over(ctx.obj or Common()).output or Format.TABLE)


def group(name: str, summary: str) -> typer.Typer:
    """Make a group of commands, such as `coord task`."""
    return typer.Typer(
        name=name,
        cls=PlainGroup,
        help=summary,
        no_args_is_help=True,
        rich_markup_mode=None,
        pretty_exceptions_enable=False,
    )


def check_endpoints(text: str) -> str:
    """Return the endpoints as given. Raise a usage error when one is not host:port."""
    for endpoint in text.split(","):
        if not is_endpoint(endpoint) and directory_of(endpoint) is None:
            raise CommandError(f"endpoint {endpoint.strip()!r} is not HOST:PORT", USAGE)
    return text


async def _run(
    body: Callable[..., Awaitable[None]], common: Common, store: FindStore, values: Any
) -> None:
    cli = Remote(common, store, values)
    try:
        await _run_body(body, cli, values)
    except (CommandError, CoordError) as error:
        notes = [cli.error_note, cli.namespace_note if has_command(str(error)) else ""]
        if not any(notes):
            raise
        shown = explain(error) if isinstance(error, CoordError) else error
        raise CommandError("; ".join(filter(None, [str(shown), *notes])), shown.code) from error


async def _run_body(body: Callable[..., Awaitable[None]], cli: Remote, values: Any) -> None:
    try:
        await body(cli, **await with_task_ids(values, cli.client))
        if cli.cut_note:
            cli.out.flush()
            note(cli.cut_note)
        if cli.namespace_note and cli.out.has_proposed:
            cli.out.flush()
            note(cli.namespace_note)
    except TooStaleError as error:
        raise CommandError(str(error)) from error
    except NoLeaderError as error:
        # An unfinished restore shares this reason, and its own message has the remedy.
        votes = "" if error.metadata.get("why") == "restoring" else await _votes_there(cli)
        raise CommandError(f"{votes or error} (NO_LEADER)", UNREACHABLE) from error
    except UnavailableError as error:
        raise CommandError(no_node_text(cli.endpoints, error), UNREACHABLE) from error


async def _votes_there(cli: Remote) -> str:
    """Return how many members answer, and how many are needed; empty if nobody can say."""
    try:
        async with cli.client(timeout_ms=LOOK_MS) as client:
            members = (await client.cluster.status()).members
    except CoordError:
        return ""
    there = [member.id for member in members if member.reachable]
    needed = len(members) // 2 + 1
    if len(there) >= needed:
        return ""
    return (
        f"no leader: a majority needs {needed} of {counted(len(members), 'member')}; "
        f"reachable: {', '.join(there) or 'none'}"
    )


def _parameter(name: str, annotation: Any, default: Any) -> inspect.Parameter:
    return inspect.Parameter(
        name, inspect.Parameter.KEYWORD_ONLY, annotation=annotation, default=default
    )
