"""Where this copy of coord was installed from, so that a new project can depend on it.

coord is not on PyPI. A dependency on its name alone would install whatever is published there under
that name, so a project needs the URL that the installer has recorded in `direct_url.json`."""

from __future__ import annotations

import json
import tomllib
from importlib.metadata import distributions
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import quote, urlsplit
from urllib.request import url2pathname

PACKAGE: Final = "coord-store"
IMPORT_ROOT: Final = Path(__file__).parents[2]  # site-packages, or a clone


class Source(NamedTuple):
    """A URL for pip and uv, without credentials. `clone` is set for an editable installation."""

    url: str
    clone: Path | None = None


def install_source() -> Source | None:
    """Return None if the installer has recorded no source, or if that has been deleted."""
    if _is_clone(IMPORT_ROOT):
        return Source(IMPORT_ROOT.as_uri(), IMPORT_ROOT)
    for installed in distributions(name=PACKAGE, path=[str(IMPORT_ROOT)]):
        try:
            return _recorded_source(json.loads(installed.read_text("direct_url.json") or ""))
        except OSError, ValueError, KeyError, TypeError:
            continue
    return None


def _is_clone(folder: Path) -> bool:
    try:
        with (folder / "pyproject.toml").open("rb") as file:
            return bool(tomllib.load(file)["project"]["name"] == PACKAGE)
    except OSError, ValueError, KeyError:
        return False


def _recorded_source(record: dict[str, Any]) -> Source | None:
    parts, vcs = urlsplit(record["url"]), record.get("vcs_info")
    # A token can be the password, the user name or part of the query. Only SSH needs its user name.
    host = parts.netloc.rpartition("@")[2]
    if parts.scheme == "ssh" and parts.username:
        host = f"{parts.username}@{host}"
    elif parts.scheme == "file" and not Path(url2pathname(parts.path)).exists():
        return None
    url = f"{parts.scheme}://{host}{quote(parts.path, safe='/%+:@')}"
    if vcs:
        url = f"{vcs['vcs']}+{url}@{vcs['commit_id']}"
    if subdirectory := record.get("subdirectory"):
        url += f"#subdirectory={quote(subdirectory)}"
    return Source(url)
