"""Installs packages into the running virtual environment for scripts/setup, with uv if possible.

uv is many times faster than pip, but does not read pip's settings. Those that have an equivalent
are passed on. With any other setting, or if uv fails, pip does the work.

The versions are those in constraints.txt. If they cannot be installed, as on a later Python, the
ranges in pyproject.toml apply instead.

The environment is still empty, so this file uses only the standard library."""

from __future__ import annotations

import ast
import os
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

_PIP = (sys.executable, "-m", "pip", "--disable-pip-version-check")
# Relative to the checkout, because uv splits the path of a constraints file at spaces.
_PINS = "constraints.txt"
# Compiling an old grpcio for a later Python takes many minutes, and usually fails. PySyncObj
# publishes no wheel, but is pure Python.
_WHEELS_ONLY = ("--only-binary", ":all:", "--no-binary", "pysyncobj")
# In rising order of precedence. `pip config` shows environment variables as the section `:env:`.
_SECTIONS = ("global", "install", ":env:")
# Variables rather than options, because a URL may contain a password.
_UV_VARIABLES = {
    "index-url": "UV_DEFAULT_INDEX",
    "extra-index-url": "UV_INDEX",
    "find-links": "UV_FIND_LINKS",
    "constraint": "UV_CONSTRAINT",
    "trusted-host": "UV_INSECURE_HOST",
    "cert": "SSL_CERT_FILE",
    "timeout": "UV_HTTP_TIMEOUT",
    "default-timeout": "UV_HTTP_TIMEOUT",
}
# Settings that affect neither what is installed nor where it comes from.
_IRRELEVANT = frozenset(
    {
        *("break-system-packages", "cache-dir", "compile", "disable-pip-version-check"),
        *("no-color", "no-compile", "no-input", "no-warn-script-location", "progress-bar"),
        *("quiet", "require-virtualenv", "retries", "root-user-action", "verbose"),
    }
)


def pip_settings(listing: str) -> dict[str, str]:
    """Return the settings of `pip install`, given the output of `pip config list`."""
    rows = [line.partition("=") for line in listing.splitlines()]
    return {
        key.removeprefix(f"{section}."): ast.literal_eval(value)
        for section in _SECTIONS
        for key, _, value in rows
        if key.startswith(f"{section}.") and value != "''"
    }


def uv_environment(settings: Mapping[str, str], base: Mapping[str, str]) -> dict[str, str] | None:
    """Return an environment in which uv follows pip's settings, or None if it cannot."""
    variables = {k: v for k, v in base.items() if not k.startswith("UV_") or k == "UV_CACHE_DIR"}
    # Like pip, choose the best version among all indexes.
    variables |= {"UV_NO_CONFIG": "1", "UV_INDEX_STRATEGY": "unsafe-best-match"}
    for name, value in settings.items():
        if name in _UV_VARIABLES:
            separator = "," if name == "find-links" else " "
            variables[_UV_VARIABLES[name]] = separator.join(value.split())
        elif name == "no-cache-dir":
            variables["UV_NO_CACHE"] = "1"
        elif name not in _IRRELEVANT:
            return None
    return variables


def _find_uv(constraints: Sequence[str]) -> tuple[str, dict[str, str]] | None:
    """Return the path of uv and its environment, or None if only pip can do the work."""
    if own := os.environ.get("UV"):
        return own, dict(os.environ)
    listed = subprocess.run([*_PIP, "config", "list"], capture_output=True, text=True, check=False)
    environment = uv_environment(pip_settings(listed.stdout), os.environ)
    if listed.returncode != 0 or environment is None:
        return None
    uv = Path(sys.executable).with_name("uv")
    if not uv.exists():
        subprocess.call([*_PIP, "install", *constraints, "--only-binary", "uv", "uv>=0.14"])
    return (str(uv), environment) if uv.exists() else None


def _install(arguments: Sequence[str], *, pinned: bool) -> int:
    """Try uv, then pip. Bytecode is left to the first import, if that caches it."""
    constraints = ["--constraint", _PINS] if pinned else []
    if found := _find_uv(constraints):
        uv, environment = found
        if pinned:  # uv's options would replace the user's own constraints
            for name in ("UV_CONSTRAINT", "UV_BUILD_CONSTRAINT"):
                environment[name] = f"{environment.get(name, '')} {_PINS}".strip()
        eagerly = ["--compile-bytecode"] if sys.dont_write_bytecode else []
        command = [uv, "pip", "install", "--python", sys.executable, *eagerly, *arguments]
        if subprocess.call(command, env=environment) == 0:
            return 0
    lazily = [] if sys.dont_write_bytecode else ["--no-compile"]
    options = ["--progress-bar", "off", *lazily, *constraints]
    return subprocess.call([*_PIP, "install", *options, *arguments])


def main(arguments: Sequence[str]) -> int:
    """Install what the arguments name, and return the exit code."""
    if _install([*_WHEELS_ONLY, *arguments], pinned=True) == 0:
        return 0
    print(
        f"setup: warning: the versions in {_PINS} could not be installed for this Python, so it "
        "gets the newest ones. Their deprecation warnings can fail tests."
    )
    return _install(arguments, pinned=False)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # the exception also ends the installer
    sys.exit(main(sys.argv[1:]))
