"""`coord role`: what users may do."""

from __future__ import annotations

from typing import Annotated, Any

import typer

from coord.cli.output import Column, as_text
from coord.cli.remote import Remote, Revision, group, remote
lazy from coord.client import NotFoundError, Role, Rule
lazy from coord.client.auth_types import rule_texts

app = group("role", "Roles: what users may do.")

Name = Annotated[str, typer.Argument(metavar="ROLE")]


@remote(app, "list")
async def list_roles(cli: Remote) -> None:
    """List all roles, including the built-in ones."""
    async with cli.client(use_session=False) as client:
        roles = await client.auth.list_roles()
    if cli.out.is_json:
        cli.out.json({"roles": [_whole_json(role) for role in roles]})
        return
    rows = [(role.name, "yes" if role.built_in else "no", _rules(role)) for role in roles]
    cli.out.table(("role", Column("built in", rank=1), Column("allows", wraps=True)), rows)


@remote(app, "get")
async def get(cli: Remote, name: Name) -> None:
    """Show what a role allows."""
    async with cli.client(use_session=False) as client:
        found = [role for role in await client.auth.list_roles() if role.name == name]
    if not found:
        raise NotFoundError(f"role {name!r} not found", "ROLE_NOT_FOUND", {"role": name})
    if cli.out.is_json:
        cli.out.json(_whole_json(found[0]))
        return
    for text in rule_texts(found[0].rules):
        cli.out.line(text)


@remote(app, "set")
async def set_role(
    cli: Remote,
    name: Name,
    allow: Annotated[
        list[str],
        typer.Option(
            "--allow",
            metavar="'VERB THING[:NAMES]'",
            help="Rule such as 'submit queue:mail-*', 'read,write key:/a..key:/c' or 'read "
            "queue,lock'; repeatable.",
        ),
    ],
    revision: Revision = None,
) -> None:
    """Make a role, or replace all that it allows.

    Verbs are read, submit, work, write, manage, start (for workflows) and use (for limits). Things
    are queue, key, lock, limit, worker, session, workflow, topic, board, schedule, cluster,
    security and backup. Names are one name, a prefix (a-*), or a range that excludes its end
    (a..b). A rule without names covers all."""
    rules = [rule for text in allow for rule in Rule.parse(text)]
    async with cli.client() as client:
        await client.auth.put_role(name, rules, expected_revision=revision)
    if cli.out.is_json:
        cli.out.json(_json(Role(name, tuple(rules))))
    else:
        cli.out.line(f"role {name} allows: {'; '.join(rule_texts(rules))}")


@remote(app, "delete")
async def delete(cli: Remote, name: Name) -> None:
    """Delete a role that is not assigned to any user."""
    async with cli.client() as client:
        await client.auth.delete_role(name)
    if cli.out.is_json:
        cli.out.json({"role": name, "deleted": True})
    else:
        cli.out.line(f"role {name} was deleted")


def _rules(role: Role) -> str:
    return "; ".join(rule_texts(role.rules))


def _whole_json(role: Role) -> dict[str, Any]:
    return {**_json(role), "mod_revision": role.mod_revision}


def _json(role: Role) -> dict[str, Any]:
    rules = [
        {
            "verb": rule.verb,
            "thing": rule.thing,
            "first": as_text(rule.first)[0],
            "end": as_text(rule.end)[0],
            "text": str(rule),
        }
        for rule in role.rules
    ]
    return {"role": role.name, "built_in": role.built_in, "rules": rules}
