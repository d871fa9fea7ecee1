"""Workflow functions on the command line: `FILE.py:FUNCTION` and `MODULE:FUNCTION`."""

from __future__ import annotations

import importlib
import importlib.util
import sys
from pathlib import Path
from typing import Any

from coord.cli.exits import USAGE, CommandError
from coord.cli.workflows.files import definition_argument
from coord.common.terminal.applications import importing_application


def is_function(text: str) -> bool:
    """Return whether an argument is FILE.py:FUNCTION. Commands that also take ids or stored names,
    which may contain a colon, accept only this form."""
    file, _, name = text.rpartition(":")
    return file.endswith(".py") and name.isidentifier() and Path(file).is_file()


def names_function(text: str) -> bool:
    """Return whether an argument has the form FILE.py:FUNCTION or MODULE:FUNCTION. This adds the
    working directory to the import path."""
    module, _, name = text.rpartition(":")
    if str(Path.cwd()) not in sys.path:
        sys.path.insert(0, str(Path.cwd()))
    return name.isidentifier() and (module.endswith(".py") or _is_module(module))


def any_definition(text: str) -> Any:
    """Return a workflow function, the definition in a file, or the name of a stored one."""
    if text.endswith(".py"):
        raise CommandError(f"specify which workflow in the file to use: {text}:FUNCTION", USAGE)
    if not names_function(text):
        return definition_argument(text)
    module, _, name = text.rpartition(":")
    try:
        with importing_application(module):
            found: Any = getattr(_load(module), name, None)
        # With a default, getattr would hide the AttributeError of a misspelt field.
        is_workflow = "definition" in dir(found) and found.definition is not None
    except CommandError:
        raise
    except (Exception, SystemExit) as error:
        raise CommandError(f"cannot load {text!r}: {type(error).__name__}: {error}") from None
    if not is_workflow:
        raise CommandError(f"{module} has no function {name!r} decorated with @agent.workflow()")
    return found


def _is_module(name: str) -> bool:
    """Tell a module from the first part of a stored name with a colon, without importing it."""
    parts = name.split(".")
    if not all(part.isidentifier() for part in parts):
        return False
    return parts[0] in sys.modules or importlib.util.find_spec(parts[0]) is not None


def _load(name: str) -> Any:
    if not name.endswith(".py"):
        return importlib.import_module(name)
    path = Path(name)
    spec = importlib.util.spec_from_file_location(path.stem, path)
    if not path.is_file() or spec is None or spec.loader is None:
        raise CommandError(f"file {name!r} not found")
    sys.path.insert(0, str(path.resolve().parent))
    module = sys.modules[path.stem] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module
