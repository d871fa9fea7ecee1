"""`coord user`: who may use the cluster, and in which roles."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from coord.cli.auth.identity import bindings_json
from coord.cli.auth.passwords import ask_password
from coord.cli.output import Column
from coord.cli.remote import Remote, Revision, group, remote
from coord.cli.tasks.bulk_actions import confirm
from coord.common.terminal.help import PlainCommand
from coord.common.terminal.options import whole
lazy from coord.client import Binding, Client, FailedPreconditionError, User

app = group("user", "Users of a secured cluster.")

Name = Annotated[str, typer.Argument(metavar="USER")]
Roles = Annotated[
    list[str] | None,
    typer.Option(
        "--role",
        metavar="ROLE[@NAMESPACE]",
        help="Role: reader, worker, submitter, operator, admin, or one created with `coord role`. "
        "Append @* for all namespaces. Repeatable.",
    ),
]
WithPassword = Annotated[
    bool, typer.Option("--password", help="Prompt for a password, or read it from standard input.")
]
Yes = Annotated[
    bool,
    typer.Option(
        "--yes",
        "-y",
        help="Do not ask before a namespace's first role takes over existing keys with its prefix.",
    ),
]


@remote(app, "create")
async def create(
    cli: Remote, name: Name, role: Roles = None, password: WithPassword = False, yes: Yes = False
) -> None:
    """Create a user, who can log in with a password or use tokens from `coord token create`."""
    roles = [Binding.parse(one) for one in role or ()]
    secret = ask_password(f"Password for {name}: ", twice=True) if password else None
    async with cli.client() as client:
        put = partial(client.auth.put_user, name, roles, password=secret, only_new=True)
        _show(cli, await _confirmed(cli, put, yes))


@remote(app, "set")
async def set_user(
    cli: Remote,
    name: Name,
    role: Roles = None,
    no_roles: Annotated[bool, typer.Option("--no-roles", help="Remove all roles.")] = False,
    password: WithPassword = False,
    no_password: Annotated[
        bool, typer.Option("--no-password", help="Remove the password. Tokens keep working.")
    ] = False,
    revision: Revision = None,
    yes: Yes = False,
) -> None:
    """Update a user. Roles given here replace the current ones.

    The command fails if the user is modified concurrently."""
    if bool(role) + no_roles > 1 or password + no_password > 1:
        raise typer.BadParameter("an option cannot be combined with its --no- form: choose one")
    if not (role or no_roles or password or no_password):
        raise typer.BadParameter(
            "specify what to change: --role, --password, --no-roles or --no-password"
        )
    secret = "" if no_password else None
    if password:
        secret = ask_password(f"New password for {name}: ", twice=True)
    async with cli.client() as client:
        before = await client.auth.get_user(name)
        changed = role or no_roles
        roles = [Binding.parse(one) for one in role or ()] if changed else before.bindings
        user = replace(before, bindings=tuple(roles))
        put = partial(_put, client, user, password=secret, revision=revision)
        _show(cli, await _confirmed(cli, put, yes))


@remote(app, "get")
async def get(cli: Remote, name: Name) -> None:
    """Show a user."""
    async with cli.client(use_session=False) as client:
        _show(cli, await client.auth.get_user(name))


@remote(app, "list")
async def list_users(
    cli: Remote,
    limit: Annotated[
        int, whole("--limit", low=1, high=100_000, help="Maximum number of results.")
    ] = 1_000,
    after: Annotated[
        str, typer.Option("--after", metavar="USER", help="Show only users after this name.")
    ] = "",
) -> None:
    """List users, ordered by name."""
    async with cli.client(use_session=False) as client:
        users = await client.auth.list_users(limit=limit + 1, after=after)
    users = cli.cut(users, limit, lambda last: ("--after", last.name))
    if cli.out.is_json:
        cli.out.json({"users": [_json(user) for user in users], **cli.more_json})
        return
    rows = [(user.name, _roles(user), _state(user), _password(user)) for user in users]
    cli.out.table(("user", Column("roles", wraps=True), "state", "password"), rows, "no users")


@remote(app, "delete")
async def delete(cli: Remote, name: Name) -> None:
    """Delete a user and revoke all of their tokens."""
    async with cli.client() as client:
        await client.auth.delete_user(name)
    if cli.out.is_json:
        cli.out.json({"user": name, "deleted": True})
    else:
        cli.out.line(f"user {name} was deleted")


@remote(app, "disable")
async def disable(cli: Remote, name: Name) -> None:
    """Disable a user until `coord user enable`. Their tokens and roles are kept."""
    await _set_disabled(cli, name, True)


@remote(app, "enable")
async def enable(cli: Remote, name: Name) -> None:
    """Enable a disabled user."""
    await _set_disabled(cli, name, False)


async def _set_disabled(cli: Remote, name: str, disabled: bool) -> None:
    async with cli.client() as client:
        before = await client.auth.get_user(name)
        _show(cli, await _put(client, replace(before, disabled=disabled)))


async def _confirmed(cli: Remote, put: Callable[..., Awaitable[User]], yes: bool) -> User:
    """Store a user, and ask first if one of the namespaces would take over existing keys."""
    try:
        return await put(force=yes)
    except FailedPreconditionError as error:
        if error.reason != "NAMESPACE_HAS_KEYS":
            raise
        prefix = error.metadata["namespace"] + "/"
    confirm(
        cli,
        f"Keys that start with {prefix!r} already exist. Give each new namespace the keys with its "
        "prefix, and take them from the built-in roles of the default namespace",
    )
    return await put(force=True)


async def _put(
    client: Client,
    user: User,
    *,
    password: str | None = None,
    revision: int | None = None,
    force: bool = False,
) -> User:
    """Store a changed user, unless somebody else has changed it since it was read, or since the
    given revision."""
    return await client.auth.put_user(
        user.name,
        user.bindings,
        password=password,
        disabled=user.disabled,
        expected_revision=user.mod_revision if revision is None else revision,
        force=force,
    )


def _show(cli: Remote, user: User) -> None:
    if cli.out.is_json:
        cli.out.json(_json(user))
        return
    cli.out.facts(
        {
            "user": user.name,
            "roles": _roles(user) or "none",
            "state": _state(user),
            "password": _password(user),
        }
    )


def _json(user: User) -> dict[str, Any]:
    return {
        "user": user.name,
        "roles": bindings_json(user.bindings),
        "disabled": user.disabled,
        "has_password": user.has_password,
        "create_revision": user.create_revision,
        "mod_revision": user.mod_revision,
    }


def _roles(user: User) -> str:
    return ", ".join(map(str, user.bindings))


def _state(user: User) -> str:
    return "disabled" if user.disabled else "enabled"


def _password(user: User) -> str:
    return "yes" if user.has_password else "no"


@app.command("recover", cls=PlainCommand)
def recover(
    config: Annotated[
        Path, typer.Option("--config", metavar="FILE", help="The coord.toml of a node.")
    ],
    out: Annotated[
        Path, typer.Option("--out", metavar="FILE", help="File to write the new credentials to.")
    ] = Path("admin.credentials"),
) -> None:
    """Recover administrator access after a lockout. Run this on a node's machine.

    The command creates new credentials for the user admin and writes the hash of their token to the
    node's configuration."""
    from coord.cli.cluster.init_files import recover_admin_with

    recover_admin_with(config, out)
