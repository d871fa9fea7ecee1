"""Ordinary programs, by topic. Every module in this folder joins the comparison."""

from __future__ import annotations

import importlib
import pkgutil


def load() -> None:
    """Import all programs, which adds them to `PROGRAMS`."""
    for module in pkgutil.iter_modules(__path__):
        importlib.import_module(f"{__name__}.{module.name}")
