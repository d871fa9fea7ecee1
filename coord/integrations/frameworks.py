"""The error for a framework that is missing or unsupported."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from importlib import metadata

from coord.common.advice import command_line
from coord.integrations.internals import check_internals


class FrameworkError(ImportError):
    """An adapter's framework is not installed, or its version is not supported."""


@contextmanager
def requires(extra: str, lowest: Mapping[str, str], feature: str = "") -> Iterator[None]:
    """Guard the imports of an adapter. `lowest` maps each distribution that the extra installs to
    its lowest supported version. An ImportError in the block means that the framework has changed,
    or that one of its own dependencies is missing. With `feature`, guard only that part of it."""
    install = _install_command(extra, lowest)
    installed = []
    for name, floor in lowest.items():
        try:
            version = metadata.version(name)
        except metadata.PackageNotFoundError:
            raise FrameworkError(
                f"the {extra} adapter needs {name}, which is not installed: {install}"
            ) from None
        if _release(version) < _release(floor):
            raise FrameworkError(
                f"the {extra} adapter needs {name} {floor} or newer, but {version} is installed:"
                f" {install}"
            )
        installed.append(f"{name} {version}")
    try:
        check_internals(f"{extra}:{feature}" if feature else extra)
        yield
    except FrameworkError:
        raise
    except ImportError as error:
        if not isinstance(error, ModuleNotFoundError) or "." in (error.name or ""):
            pins = [f"{name}=={floor}.*" for name, floor in lowest.items()]
            older = command_line("pip install", *pins)
            install = f"upgrade coord, or return to a supported version with {older}"
        what = feature or f"the {extra} adapter"
        raise FrameworkError(
            f"{what} does not work with {', '.join(installed)} ({error}): {install}"
        ) from error


def _install_command(extra: str, lowest: Mapping[str, str]) -> str:
    """Return a command that names an extra's packages. pip would search PyPI for our own name."""
    wanted = []
    with suppress(metadata.PackageNotFoundError):
        for line in metadata.requires("coord-store") or ():
            requirement, _, marker = line.partition(";")
            if marker.strip() == f'extra == "{extra}"':
                wanted.append(requirement.strip())
    wanted = wanted or [f"{name}>={floor}" for name, floor in lowest.items()]
    return command_line("pip install", *wanted)


def _release(version: str) -> tuple[int, ...]:
    """Return the leading numbers of a version, padded so that 1.2 equals 1.2.0."""
    found = re.match(r"\d+(\.\d+)*", version)
    numbers = [int(part) for part in found[0].split(".")] if found else []
    return (*numbers, *[0] * (4 - len(numbers)))
