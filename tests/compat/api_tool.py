"""Records the public API of a release, and finds what this build breaks of such a record.

To record a release, run this script with the release first on the path:

    PYTHONPATH=RELEASE python tests/compat/api_tool.py > tests/compat/api/VERSION.json

With the argument `extras`, it records the `EXTRAS` modules for VERSION-extras.json. That needs the
frameworks of all adapters.

The public API consists of the names in the `PUBLIC` modules, the classes that their functions
return or their clients hold, the modules that define all these, the commands, and the protocol.
A record maps the name of each part, such as `coord.client:Client.close`, to its description."""

from __future__ import annotations

import dataclasses
import enum
import functools
import importlib
import inspect
import json
import pkgutil
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType
from typing import Any, get_args, is_typeddict

import typer

PUBLIC = (
    *("agentnode", "agentnode.errors"),
    *("coord.client", "coord.client.sync", "coord.client.types", "coord.client.transport.errors"),
    *("coord.node.config", "coord.core.base.limits"),
    *("coord.localcluster", "coord.testing", "coord.workflow.builder", "coord.workflow.files"),
    *("chaos.testing", "chaos.testbed", "chaos.run.testbed"),
)
EXTRAS = (
    *("coord.integrations.chat", "coord.integrations.dask"),
    *("coord.integrations.a2a", "coord.integrations.langgraph", "coord.integrations.usage"),
    *("coord.integrations.openai_agents", "coord.integrations.pydantic_ai"),
    *("coord.integrations.sql", "coord.integrations.sse", "coord.integrations.webhooks"),
    "coord.localcluster.playground",
)
NEVER_CONSTRUCTED = ("Limits", "Work")  # users read LIMITS, and call `client.tasks.work`
OURS = ("coord.", "agentnode.", "chaos.")
PROTOCOLS = ("__aenter__", "__aiter__", "__await__", "__call__", "__enter__", "__iter__")
# A parameter is its name, its kind and its default: [name, kind] if it is required.
POSITIONAL, EITHER, REST, KEYWORD, KEYWORDS = "/", "", "*", "=", "**"
KINDS = (POSITIONAL, EITHER, REST, KEYWORD, KEYWORDS)  # in the order of `inspect`
COMPUTED = "<computed>"

Record = dict[str, dict[str, Any]]


# ---- Python


def literal(value: object) -> str:
    """Return a default or a constant as text that is the same in every process."""
    if isinstance(value, enum.Enum):
        return repr(value.value)
    if isinstance(value, tuple):
        return f"({', '.join(map(literal, value))})"
    return repr(value) if isinstance(value, str | bytes | int | float | None) else COMPUTED


def parameters(function: Any) -> list[list[str]]:
    found = []
    for one in inspect.signature(function).parameters.values():
        default = [] if one.default is one.empty else [literal(one.default)]
        found.append([one.name, KINDS[one.kind], *default])
    return found[1:] if found and found[0][0] == "self" else found


def describe(value: Any, *, constructor: bool = True) -> dict[str, Any]:
    if inspect.isclass(value):
        bases = [base.__name__ for base in value.__mro__[1:-1] if base.__name__[0] != "_"]
        found: dict[str, Any] = {"bases": bases, "attributes": attributes(value)}
        if constructor and not issubclass(value, enum.Enum) and not is_typeddict(value):
            # The signature of a deferred Pydantic model depends on whether it has been used.
            is_deferred = getattr(value, "model_config", {}).get("defer_build")
            try:
                found["parameters"] = parameters(value.__init__ if is_deferred else value)
            except ValueError:  # an exception with the built-in constructor
                found["parameters"] = [["args", REST]]
        return found
    if inspect.isroutine(value):
        awaited = inspect.iscoroutinefunction(value)
        return {"parameters": parameters(value), **({"awaited": True} if awaited else {})}
    return {"value": literal(value)}


@functools.cache
def attributes(kind: type) -> list[str]:
    """Return the fields, properties and constants of a class, and what its methods assign."""
    found: set[str] = set()
    for base in kind.__mro__:
        if base.__module__.startswith(OURS):
            found |= set(inspect.get_annotations(base))
            for name, member in vars(base).items():
                if not callable(member) and not isinstance(member, classmethod):
                    found.add(name)
                elif name in {"__init__", "_add_parts"} and not dataclasses.is_dataclass(base):
                    source = inspect.getsource(member)
                    found |= set(re.findall(r"\bself\.(\w+)(?:: .+)? = ", source))
    return sorted(name for name in found if name[0] != "_")


def methods(kind: type) -> Iterator[tuple[str, Any]]:
    for name in dir(kind):
        member = inspect.getattr_static(kind, name, None)
        function = getattr(member, "fget", None) or getattr(member, "__func__", member)
        is_ours = inspect.isfunction(function) and function.__module__.startswith(OURS)
        if is_ours and (name[0] != "_" or name in PROTOCOLS):
            yield name, function


def returned_classes(function: Any) -> Iterator[type]:
    function = inspect.unwrap(function)
    for word in re.findall(r"\w+", str(function.__annotations__.get("return", ""))):
        found = function.__globals__.get(word)
        if inspect.isclass(found) and _is_ours(found):
            yield found


def exported(module: ModuleType) -> list[str]:
    if hasattr(module, "__all__"):
        return sorted(module.__all__)
    source = Path(str(module.__file__)).read_text(encoding="utf-8")
    defined = re.findall(r"^(?:class |def |async def )?([A-Za-z]\w+)(?:\(|:| =)", source, re.M)
    return sorted(set(defined) & set(vars(module)) - {"log"})


def _existing(names: tuple[str, ...]) -> Iterator[ModuleType]:
    """Yield the modules that are files of the release itself, not of an editable install."""
    root = Path(importlib.import_module("coord").__path__[0]).parent
    for name in names:
        path = root.joinpath(*name.split("."))
        if path.with_suffix(".py").exists() or (path / "__init__.py").exists():
            yield importlib.import_module(name)


def _client_parts() -> Iterator[type]:
    blocking = importlib.import_module("coord.client.sync").Client("a:1")
    with blocking:
        for client in (blocking, importlib.import_module("coord.client").Client("a:1")):
            parts = [type(getattr(client, name)) for name in dir(client) if name[0] != "_"]
            yield from (part for part in parts if part.__module__.startswith(OURS))


def python_api(modules: tuple[str, ...] = PUBLIC) -> Record:
    record: Record = {}
    waiting: list[Any] = []
    for module in _existing(modules):
        for name in exported(module):
            value = getattr(module, name)
            is_defined = inspect.isclass(value) or inspect.isfunction(value)
            if is_defined and _is_ours(value):
                waiting.append(value)
                record[f"{module.__name__}:{name}"] = {"is": _home(value)}
            else:
                record[f"{module.__name__}:{name}"] = {"value": literal(value)}
    named, seen = set(waiting), set()
    waiting += _client_parts()
    while waiting:
        value = waiting.pop()
        if value in seen or value.__name__[0] == "_":
            continue
        seen.add(value)
        is_made = value in named and value.__name__ not in NEVER_CONSTRUCTED
        record[_home(value)] = describe(value, constructor=is_made)
        if not inspect.isclass(value):
            waiting += returned_classes(value)
            continue
        if issubclass(value, enum.Enum):
            record |= {f"{_home(value)}.{one.name}": describe(one) for one in value}
        for name, function in methods(value):
            waiting += returned_classes(function)
            if name not in attributes(value):
                record[f"{_home(value)}.{name}"] = describe(getattr(value, name))
    return record


def _is_ours(value: Any) -> bool:
    return value.__module__.startswith(OURS) and "_pb2" not in value.__module__


def _home(value: Any) -> str:
    return f"{value.__module__}:{value.__name__}"


# ---- commands


def commands() -> Record:
    apps = {
        "coord": importlib.import_module("coord.cli.app").whole_app(),
        "agentnode": importlib.import_module("agentnode.cli").app,
        "chaos": importlib.import_module("chaos.cli").app,
    }
    found: dict[str, Any] = {name: typer.main.get_command(app) for name, app in apps.items()}
    found["scripts/cluster"] = found["coord"].commands["local"]
    record: Record = {}
    for name, command in found.items():
        record |= _command(name, command)
    return record


def _command(path: str, command: Any) -> Record:
    options = [one for one in command.params if one.param_type_name == "option"]
    arguments = [one for one in command.params if one not in options]
    required = [one.opts[-1] for one in options if one.required]
    count = sum(one.required for one in arguments)
    record: Record = {path: {"required": required + [f"argument {n + 1}" for n in range(count)]}}
    for number, one in enumerate(arguments, 1):
        record[f"{path} argument {number}"] = _option(one)
    for one in options:
        record |= {f"{path} {flag}": _option(one) for flag in (*one.opts, *one.secondary_opts)}
    for name, below in getattr(command, "commands", {}).items():
        record |= _command(f"{path} {name}", below)
    return record


def _option(one: Any) -> dict[str, Any]:
    found = {
        "flag": getattr(one, "is_flag", False),
        "repeatable": one.multiple or one.nargs == -1,
        "choices": [str(getattr(choice, "value", choice)) for choice in _choices(one)],
        "variable": one.envvar,
        "default": literal(one.default) if one.default else None,
    }
    return {name: value for name, value in found.items() if value}


def _choices(one: Any) -> Any:
    if not hasattr(one, "type_descriptor"):  # a typer that is built on click's types
        return getattr(one.type, "choices", ())
    annotation = one.type_descriptor.annotation
    kinds = (annotation, *get_args(annotation))
    return next((kind for kind in kinds if isinstance(kind, enum.EnumType)), ())


# ---- gRPC


def protocol() -> Record:
    record: Record = {}
    package = importlib.import_module("coord.pb")
    for info in pkgutil.iter_modules(package.__path__):
        if "_pb2" not in info.name:
            continue
        module = importlib.import_module(f"{package.__name__}.{info.name}")
        if info.name.endswith("_grpc"):
            names = [name for name in vars(module) if re.search("Stub$|Servicer", name)]
        else:
            file = module.DESCRIPTOR
            names = [*file.message_types_by_name, *file.enum_types_by_name]
            record |= _types(file.message_types_by_name, file.enum_types_by_name)
            for service in file.services_by_name.values():
                record |= {f"/{service.full_name}/{m.name}": _route(m) for m in service.methods}
        record[f"module {module.__name__}"] = {"names": sorted(names)}
    return record


def _route(method: Any) -> dict[str, Any]:
    request = "stream " * method.client_streaming + method.input_type.full_name
    return {
        "route": f"{request} -> {'stream ' * method.server_streaming}{method.output_type.full_name}"
    }


def _types(messages: Any, enums: Any) -> Record:
    record: Record = {}
    for kind in enums.values():
        record[kind.full_name] = {"fields": [f"{one.name} = {one.number}" for one in kind.values]}
    for message in messages.values():
        record[message.full_name] = {"fields": [_field(one) for one in message.fields]}
        record |= _types(message.nested_types_by_name, message.enum_types_by_name)
    return record


def _field(field: Any) -> str:
    named = field.message_type or field.enum_type
    label = "repeated " if field.is_repeated else "optional " if field.has_presence else ""
    return f"{label}{named.full_name if named else field.type} {field.name} = {field.number}"


# ---- comparing


def find(name: str) -> Any:
    module, _, path = name.partition(":")
    return functools.reduce(getattr, path.split("."), importlib.import_module(module))


def breaks(old: Record, offered: Record) -> Iterator[str]:
    """Yield what no longer works. `offered` has this build's commands and protocol."""
    for name, was in old.items():
        try:
            if name.startswith("module "):
                now = {"names": dir(importlib.import_module(name.removeprefix("module ")))}
            elif "is" in was:
                now = {"is": was["is"] if find(name) is find(was["is"]) else "another object"}
            else:
                now = describe(find(name)) if ":" in name else offered[name]
        except (ImportError, AttributeError, KeyError):
            yield f"{name}: is missing"
            continue
        yield from (f"{name}: {problem}" for problem in differences(was, now))


def differences(was: dict[str, Any], now: dict[str, Any]) -> Iterator[str]:
    if was.get("flag") != now.get("flag"):
        yield "takes no value" if now.get("flag") else "needs a value"
    for what, value in was.items():
        if what == "parameters":
            yield from _call_breaks(value, now.get(what, []))
        elif what == "required":
            yield from (f"requires {one}" for one in now[what] if one not in value)
        elif what == "choices" and what not in now:
            continue  # it takes any text
        elif isinstance(value, list):
            yield from (f"{what} lack {one}" for one in value if one not in now.get(what, ()))
        elif what != "flag" and value not in (now.get(what), COMPUTED):
            yield f"{what} was {value}, is {now.get(what)}"


def _call_breaks(was: list[list[str]], now: list[list[str]]) -> Iterator[str]:
    """Yield the ways in which a call that fitted the old parameters fails or changes meaning."""
    kinds = {one[1] for one in now}
    positional = [one for one in now if one[1] in (POSITIONAL, EITHER)]
    by_keyword = {one[0]: one for one in now if one[1] in (EITHER, KEYWORD)}
    passed = set()
    for at, (name, kind, *default) in enumerate(was):
        if kind in (REST, KEYWORDS):
            if kind not in kinds:
                yield f"takes no {kind}{name}"
            continue
        there = positional[at] if at < len(positional) else None
        new = there if kind == POSITIONAL else by_keyword.get(name)
        if kind != KEYWORD and (there != new or there is None):
            yield f"{name} is not argument {at + 1}"
        elif new is None and KEYWORDS not in kinds:
            yield f"takes no {name}="
        if new is not None:
            passed.add(new[0])
            if default and new[2:] != default and (COMPUTED not in default or not new[2:]):
                yield f"the default of {name} was {default[0]}, is {''.join(new[2:]) or 'gone'}"
    for name, kind, *default in now:
        if not default and kind not in (REST, KEYWORDS) and name not in passed:
            yield f"requires {name}"


def main() -> None:
    record = python_api() | commands() | protocol()
    if sys.argv[1:] == ["extras"]:
        record = {name: one for name, one in python_api(EXTRAS).items() if name not in record}
    lines = [f"{json.dumps(name)}: {json.dumps(record[name])}" for name in sorted(record)]
    sys.stdout.write("{\n" + ",\n".join(lines) + "\n}\n")


if __name__ == "__main__":
    main()
