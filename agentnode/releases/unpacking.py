"""The folder from which `agentnode.releases.main` loads an earlier release."""

from __future__ import annotations

import json
import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from agentnode.releases.archive import Archive, Manifest, protect
from agentnode.releases.own import OwnRelease
from agentnode.releases.source import is_library_root

SOURCE: Final = "source"
PLAN: Final = "plan.json"
ERROR: Final = "error.txt"


def unpack(archive: Archive, own: OwnRelease, folder: Path) -> None:
    """Unpack a release. Code often finds its settings and data next to its own file, so link
    those of the current application there. A new file would be lost, so forbid creating one."""
    source, manifest = folder / SOURCE, archive.manifest
    archive.unpack(source)
    for data in own.project.data_folders if own.project else ():
        with suppress(OSError):  # a fresh checkout lacks it, and the release cannot create it
            data.mkdir(parents=True)
    kept, counterparts = [*map(manifest.place_of, manifest.files)], _counterparts(own, manifest)
    newer = {one for path in own.paths for one in (path, *path.parents)}
    for inner, live in counterparts:
        _link(own, manifest, source / inner, live, newer)
    for inner_folder, _, _ in os.walk(source):
        protect(Path(inner_folder), is_executable=True)
    places = [*own.places]
    if own.project is not None and not (own.project.is_shared or manifest.is_spared):
        places.append(own.project.top)  # the code may add any of its folders to `sys.path`
    plan = {
        "entry": manifest.entry,
        "modules": manifest.modules,
        "newer": [str(one.resolve()) for one in places],
        "hides_cwd": not manifest.is_spared,
        "roots": manifest.import_roots,
        "origins": manifest.origins,
        "copies": {str(counterparts[0][1] / one): str(source / one) for one in kept},
    }
    (folder / PLAN).write_text(json.dumps(plan), encoding="utf-8")


def _counterparts(own: OwnRelease, manifest: Manifest) -> list[tuple[str, Path]]:
    """Pair the folders of a release, from its top, with those of the current application."""
    first = manifest.import_roots[0]
    if own.project is not None and manifest.is_pinned:
        return [(".", own.project.top), *zip(own.project.roots, own.roots, strict=True)]
    top = Path(os.path.normpath(own.roots[0] / os.path.relpath(".", first)))
    return [(".", top), *[(first, one) for one in own.roots]]


def _link(own: OwnRelease, manifest: Manifest, copy: Path, live: Path, newer: set[Path]) -> None:
    """Link what a live folder has besides the files of either release."""
    is_shared = live in own.roots and is_library_root(live)
    for one in live.iterdir() if live.is_dir() and not copy.is_symlink() else ():
        place = copy / one.name
        is_code = one.name == "__pycache__" or (
            one.suffix in (".py", ".pyc") and not _shares_code(own, manifest, one)
        )
        if place.is_dir() or (one in newer and not place.exists()):
            _link(own, manifest, place, one, newer)
        elif not (is_shared or is_code or os.path.lexists(place)):
            copy.mkdir(parents=True, exist_ok=True)
            # A link to one of the application's files must lead to the release's copy.
            target, project = Path(os.path.realpath(one)), own.project
            kept = os.path.normpath(copy / os.path.relpath(target, live))
            is_own = manifest.is_pinned and project and target.is_relative_to(project.top)
            place.symlink_to(kept if is_own and os.path.exists(kept) else one)


def _shares_code(own: OwnRelease, manifest: Manifest, file: Path) -> bool:
    """Return whether a release may run a current Python file of which it has no copy."""
    if not manifest.is_pinned or own.project is None:
        return False
    is_alias = file.is_symlink() and file.resolve() in own.paths  # it leads to the release's copy
    return manifest.is_spared or is_alias or own.project.is_live_code(file)
