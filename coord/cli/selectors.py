"""Refuses an empty selector, such as an unset shell variable, in a command that changes things.

A selector names or filters what a command acts on. In the protocol, an empty one often means "all".
Every positional argument is a selector unless it carries data, and so is each option in `_OPTIONS`.
A new command is checked unless its name marks it as read-only. An empty value is accepted where it
only stands for its default, and the command then changes nothing more than was named."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from coord.cli.exits import USAGE, CommandError

# The last words of commands that only read, where an empty filter matches everything.
_READ_ONLY: Final = frozenset(
    {"approvals", "check", "cost", "dead-letters", "explain", "export", "files", "find", "follow"}
    | {"get", "graph", "history", "journal", "keys", "leader", "list", "logs", "members", "observe"}
    | {"parked", "results", "runs", "show", "stats", "types", "validate", "verify", "watch"}
    | {"digest", "doctor", "status", "whoami"}
)
_DATA_ARGUMENTS: Final = frozenset({"value", "command"})
_OPTIONS: Final = frozenset(
    {"--board", "--error", "--from", "--label", "--mailbox", "--move-from", "--name", "--node"}
    | {"--prefix", "--queue", "--role", "--run", "--since", "--state", "--subscription", "--task"}
    | {"--thread", "--to", "--topic", "--type", "--until", "--user", "--where", "--workflow"}
)
# The filters whose values are parsed, so that an empty one has to be removed first.
_PARSED_FILTERS: Final = frozenset({"--label", "--since", "--state", "--until", "--where"})
# Without these, a command would reach another cluster or tenant, or would not deduplicate.
_ALWAYS: Final = frozenset(
    {"--endpoints", "--id", "--idempotency-key", "--key-prefix", "--namespace"}
    | {"--request", "--request-id"}
)
# The commands in which an option has another meaning than usual.
_OPTIONS_OF: Final = {
    "certificate revoke": _OPTIONS - {"--until"},
    "deployment set": _OPTIONS - {"--move-from"},
    "limit pause": _OPTIONS - {"--until"},
    "lock release": _OPTIONS | {"--holder"},
    "queue clear-cache": _OPTIONS - {"--type"},  # '' selects only the tasks without a type
    "schedule put": frozenset[str](),
    "task fail": _OPTIONS - {"--error"},
    "task submit": frozenset[str](),
    "topic consume": _OPTIONS - {"--subscription"},
}
# Parameters that replace each other. One may be empty if another says what the command acts on.
_ALTERNATIVES: Final = {
    "blob delete": [{"task", "workflow"}],
    "deployment move": [{"target", "unpin"}, {"task_id", "workflow_id"}],
    "history erase": [{"run_id", "queue"}],
    "kv del": [{"key", "everything"}],
    "schedule backfill": [{"start", "cancel"}, {"end", "cancel"}],
    "token create": [{"node", "user"}],
    "workflow upgrade": [{"definition", "every"}, {"definition", "where"}, {"definition", "state"}],
}
# The commands whose arguments select nothing: '' is the default namespace, and the best follower.
_UNCHECKED: Final = frozenset({"quota namespace", "leader transfer"})


def refuse_empty_selectors(ctx: Any) -> None:
    """Raise CommandError if the command line of typer's context has an empty selector."""
    path = f"{ctx.parent.command.name if ctx.parent else ''} {ctx.command.name}"
    if ctx.command.name in _READ_ONLY:
        return
    options = _OPTIONS_OF.get(path, _OPTIONS) | _ALWAYS
    for name in _ALWAYS:  # before the command's name
        if ctx.find_root().params.get(name.removeprefix("--")) == "":
            raise CommandError(f"{name} must not be empty; give it a value, or omit it", USAGE)
    for param in ctx.command.params:
        value = ctx.params.get(param.name)
        is_empty = "" in value if isinstance(value, list | tuple) else value == ""
        if not is_empty or ctx.get_parameter_source(param.name).name != "COMMANDLINE":
            continue
        if param.param_type_name == "argument":
            name = (param.metavar or param.name.upper()).strip("[].")
            is_selector = param.name not in _DATA_ARGUMENTS and path not in _UNCHECKED
        else:
            name = next((one for one in param.opts if one in options), "")
            is_selector = bool(name)
        if is_selector and not _is_replaced(ctx, path, param.name):
            raise CommandError(f"{name} must not be empty{_remedy(ctx, path, param)}", USAGE)


def without_empty_filters(ctx: Any, values: Mapping[str, Any]) -> dict[str, Any]:
    """Return a command's arguments. For one that only reads, an empty filter counts as omitted."""
    found = {**values}
    for param in ctx.command.params if ctx.command.name in _READ_ONLY else ():
        if not _PARSED_FILTERS.isdisjoint(param.opts):
            value = found[param.name]
            kept = [one for one in value if one != ""] if isinstance(value, list) else value
            found[param.name] = kept or param.default
    return found


def _is_replaced(ctx: Any, path: str, name: str) -> bool:
    groups = [group for group in _ALTERNATIVES.get(path, ()) if name in group]
    return any(ctx.params[other] for group in groups for other in group - {name})


def _remedy(ctx: Any, path: str, param: Any) -> str:
    """Return how to ask for what an empty value may have stood for, if there is such a thing."""
    if path == "kv del":
        return "; use --all to delete all keys" if ctx.params["prefix"] else ""
    if (path, param.name) == ("deployment move", "target"):
        return "; name the target, or use --unpin"
    return "" if param.required else "; give it a value, or omit it"
