"""The search for the handlers of a worker by `MODULE[:NAME]`. MODULE is a dotted name or the path
of a file, and NAME that of an agent or a registry."""

from __future__ import annotations

import importlib
import importlib.util
import sys
import traceback
from collections.abc import Iterable
from pathlib import Path
from types import ModuleType

from agentnode.base.outcome import text_of
from agentnode.base.scripts import note_applications
from agentnode.errors import LoadError
from agentnode.handler.registry import Registry, _RegistryHolder
from coord.common.terminal.applications import importing_application

_FRAMES_LOOKED_AT = 64
_USUAL_NAMES = ("agent", "registry")


def load_registry(reference: str, *, also: Iterable[str] = ()) -> Registry:
    """Return the named registry, or that of the named agent. Without a name, return that which is
    called `agent` or `registry`, or the only one of the module. The modules in `also` declare
    further handlers.

    Modules in the working directory can be imported. Raises a LoadError that says what is wrong."""
    module_name, _, attribute = reference.partition(":")
    with importing_application(module_name):
        module, *others = map(_load_module, (module_name, *also))
    note_applications([one.__name__ for one in (module, *others)])
    registry = _named(module, attribute) if attribute else _only(module)
    registry.check()
    registry._entry = module.__name__
    return registry


def _load_module(name: str) -> ModuleType:
    here = str(Path.cwd())
    if here not in sys.path:
        sys.path.insert(0, here)
    try:
        if name.endswith(".py"):
            return _load_file(Path(name))
        return importlib.import_module(name)
    except LoadError, KeyboardInterrupt:
        raise
    except ModuleNotFoundError as error:
        raise LoadError(f"cannot load {name!r}: {error}{_place(error)}") from None
    except BaseException as error:  # a module may also call exit
        text = " ".join(text_of(error).split())
        raise LoadError(
            f"loading {name!r} failed: {type(error).__name__}: {text}{_place(error)}"
        ) from None


def _place(error: BaseException) -> str:
    """Return the place in the user's code where the error happened, as far as it is known."""
    if isinstance(error, SyntaxError) and error.filename:
        return ""  # its text names the place
    frames = [
        frame
        for frame in traceback.extract_tb(error.__traceback__, limit=-_FRAMES_LOOKED_AT)
        if not frame.filename.startswith(("<frozen ", __file__, importlib.__file__))
    ]
    if not frames:
        return ""
    return f" (at {frames[-1].filename}:{frames[-1].lineno}{_from_module(frames)})"


def _from_module(frames: list[traceback.FrameSummary]) -> str:
    """Return the line of the module itself, if the error is in something that it calls or
    imports."""
    first, last = frames[0], frames[-1]
    if first.filename == last.filename:
        return ""
    return f", reached from {first.filename}:{first.lineno}"


def _load_file(path: Path) -> ModuleType:
    if not path.is_file():
        raise LoadError(f"file {str(path)!r} not found")
    folder = str(path.resolve().parent)
    if folder not in sys.path:
        sys.path.insert(0, folder)
    spec = importlib.util.spec_from_file_location(path.stem, path)
    if spec is None or spec.loader is None:
        raise LoadError(f"{str(path)!r} is not a Python file")
    module = importlib.util.module_from_spec(spec)
    # The module must be known by its name, as after any import: dataclasses and type hints look it
    # up.
    sys.modules[path.stem] = module
    spec.loader.exec_module(module)
    return module


def _named(module: ModuleType, attribute: str) -> Registry:
    found = getattr(module, attribute, None)
    if found is None:
        raise LoadError(f"module {module.__name__!r} has no {attribute!r}")
    registry = _registry_of(found)
    if registry is None:
        raise LoadError(f"{module.__name__}:{attribute} is neither an Agent nor a Registry")
    return registry


def _only(module: ModuleType) -> Registry:
    found = _different(vars(module).get(name) for name in _USUAL_NAMES)
    found = found or _different(vars(module).values())
    if not found:
        raise LoadError(
            f"module {module.__name__!r} has no agent: add `agent = Agent()`, and decorate each "
            "task function with `@agent.task()`"
        )
    if len(found) > 1:
        many = f"{len(found)} agents or registries"
        raise LoadError(f"module {module.__name__!r} has {many}: choose one with MODULE:NAME")
    return found[0]


def _different(values: Iterable[object]) -> list[Registry]:
    registries = [_registry_of(value) for value in values]
    return list({id(one): one for one in registries if one is not None}.values())


def _registry_of(value: object) -> Registry | None:
    if isinstance(value, _RegistryHolder):
        return value.registry
    return value if isinstance(value, Registry) else None
