"""Where a worker finds the keys of its releases, and where it may create one."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Final

from agentnode.base.identity import keys_in, release_keys
from agentnode.errors import LoadError
from coord.common.terminal.text import os_reason
from coord.common.textfiles import read_text
from coord.embedded.directory import directory_of
from coord.security.credentials import RELEASE_KEY_VARIABLE, CredentialsError, Origin, login_file
from coord.security.private_files import exposure_advice, is_exposed
from coord.security.proxies import host_of, is_loopback
from coord.security.release_key import RELEASE_KEY_FILE, ensure_release_key

# Not RELEASE_KEY_FILE, because the credentials of `coord login` are in the same directory.
_LOCAL_FILE: Final = "local-release.key"


def find_keys(endpoints: Sequence[str], origin: Origin, *, create: bool = False) -> list[str]:
    """Return the keys for this cluster, of which the first signs; none if there are none. With
    `create`, a cluster on this machine gets a key if it has none. Raises LoadError."""
    if keys := release_keys():
        return keys
    if store := directory_of(endpoints[0]):
        return _read(store / RELEASE_KEY_FILE, create=create, checks_mode=False)
    try:
        if origin.read().secure:
            return _read(Path(origin.path).with_name(RELEASE_KEY_FILE)) if origin.path else []
        is_local = all(is_loopback(host_of(one)) for one in endpoints)
        return _read(login_file().with_name(_LOCAL_FILE), create=create) if is_local else []
    except CredentialsError:  # the user has no home directory
        return []


def _read(path: Path, *, create: bool = False, checks_mode: bool = True) -> list[str]:
    """A store needs no `checks_mode`, because its directory is private."""
    try:
        if create:
            ensure_release_key(path)
        elif not path.exists():
            return []
        if checks_mode and is_exposed(path.stat()):
            raise LoadError(f"{path} is readable by other users; {exposure_advice(path)}")
        if keys := keys_in(read_text(path)):
            return keys
        why = "the file is empty"
    except OSError as error:
        why = os_reason(error, with_file=False)
    except ValueError:
        why = "the file is not text"
    raise LoadError(
        f"cannot use the release key in {path}: {why}. Fix that, or set {RELEASE_KEY_VARIABLE}"
    )
