"""All origins, features, events and laws. A module in their folders needs no registration."""

import importlib
from pathlib import Path


def _defined_in(folder: str) -> list:
    paths = sorted(Path(__file__).with_name(folder).glob("*.py"))
    modules = [importlib.import_module(f"{__package__}.{folder}.{path.stem}") for path in paths]
    return [
        value
        for module in modules
        for name, value in vars(module).items()
        if not name.startswith("_") and getattr(value, "__module__", "") == module.__name__
    ]


ORIGINS = {part.name: part for part in _defined_in("origins")}
FEATURES = {part.name: part for part in _defined_in("features")}
EVENTS = {part.name: part for part in _defined_in("events")}
PARTS = ORIGINS | FEATURES | EVENTS
LAWS = {law.__name__: law for law in _defined_in("laws")}
