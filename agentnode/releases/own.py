"""The release of the application that this process has loaded."""

from __future__ import annotations

import stat
import subprocess
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

from agentnode.base.logs import get_logger
from agentnode.base.ports import ClaimedTask
from agentnode.config import WorkerConfig
from agentnode.errors import LoadError
from agentnode.handler.registry import Registry
from agentnode.releases.archive import (
    MAX_SOURCE_BYTES,
    Archive,
    Manifest,
    pack,
    python_version,
)
from agentnode.releases.formats import PINNED_FORMAT
from agentnode.releases.keys import find_keys
from agentnode.releases.source import Source, entry_of, importable_name
from agentnode.replay.journal.project_paths import ProjectPaths
from agentnode.runners.in_process import RegistryRunner
from coord.client.deployment_types import DEFAULT_PINS_LABEL, PINS_LABEL, RELEASE_LABEL
from coord.client.files.errors import FilesError
from coord.common.escapes import escape_line
from coord.core.base.levels import DEFAULT_PINS_LEVEL
from coord.security.credentials import RELEASE_KEY_VARIABLE, Origin
from coord.security.release_key import RELEASE_KEY_FILE

if TYPE_CHECKING:
    from agentnode.releases.project import Project

_MIN_KEY_CHARS: Final = 16


@dataclass(frozen=True)
class OwnRelease:
    """`roots` and `places` are those of `Source`, and `paths` are its files on disk. The first of
    the `keys` signs."""

    archive: Archive
    roots: Sequence[Path] = ()
    places: Sequence[Path] = ()
    keys: Sequence[str] = field(default=(), repr=False)
    paths: Collection[Path] = ()
    project: Project | None = None
    commit: str = ""  # of git; not part of the release
    is_default: bool = False  # the user has not asked for it, so the cluster's level decides

    def named_in(self, config: WorkerConfig) -> WorkerConfig:
        """Return the settings of a worker that tells the cluster its release."""
        names = [DEFAULT_PINS_LABEL] if self.is_default else [RELEASE_LABEL, PINS_LABEL]
        labels = dict.fromkeys(names, self.archive.manifest.name)
        return replace(config, labels={**config.labels, **labels})

    def has_pinned(self, claim: ClaimedTask) -> bool:
        """Return whether a claim that names no other release is pinned to this one."""
        is_too_early = self.is_default and claim.feature_level < DEFAULT_PINS_LEVEL
        return not (is_too_early or claim.release_problem)

    def with_keys(self, endpoints: Sequence[str], origin: Origin) -> OwnRelease:
        """Add the keys for this cluster. Raises LoadError if there are none."""
        if not (keys := find_keys(endpoints, origin, create=True)):
            raise LoadError(
                "pinning runs to their code needs a secret that all workers of this application"
                f" share. Set {RELEASE_KEY_VARIABLE} to the content of the file {RELEASE_KEY_FILE}"
                " from `coord init`, or to one output of `openssl rand -hex 32`"
            )
        if len(keys[0]) < _MIN_KEY_CHARS:
            get_logger("agentnode.releases").warning(
                f"{RELEASE_KEY_VARIABLE} is short enough to be guessed: use `openssl rand -hex 32`"
            )
        return replace(self, keys=keys)

    def named_as_in(self, copy: str, original: str) -> OwnRelease:
        """Return the release with the name that it would have if the folder `copy` were at
        `original`. Workers that each have a temporary copy of a project then share one release."""
        manifest = self.archive.manifest
        if self.project is None or self.project.top != Path(copy):
            return self
        manifest = replace(manifest, origins={**manifest.origins, ".": original})
        return replace(self, archive=replace(self.archive, manifest=manifest))

    def follow_paths(self) -> None:
        """Let this process replay pinned runs that began in another folder."""
        if self.project is not None and self.project.top.name:
            ProjectPaths.folder = str(self.project.top)

    def listing(self) -> str:
        """Return the output of a dry run."""
        manifest = self.archive.manifest
        packages = [f"{name} {version}" for name, version in manifest.packages.items()]
        left_out = self.project.left_out if self.project else {}
        lines = [
            f"release {manifest.name} of {manifest.entry}",
            f"queues: {', '.join(manifest.queues)}",
            f"needs: {', '.join([f'Python {manifest.python}', *packages])}",
            *[f"{size:>10,}  {name}" for name, size in manifest.files.items()],
            f"{sum(manifest.files.values()):>10,}  bytes in all, of at most"
            f" {MAX_SOURCE_BYTES >> 20} MiB",
            *[f"  left out  {name} ({reason})" for name, reason in left_out.items()],
        ]
        return "\n".join(map(escape_line, lines))


def own_release(registry: Registry, queues: Sequence[str], reference: str = "") -> OwnRelease:
    """Read the application's source, for a worker of these queues. Raises LoadError."""
    from agentnode.releases.project import IGNORE_FILE, Project  # slow to import

    if registry.version:
        raise LoadError(
            "an agent with a version cannot pin releases, because its runs stay on the workers of"
            " that version: remove either the version or the option"
        )
    entry, modules = entry_of(registry, reference)
    try:
        source = Source(modules)
        project = Project(source)
        paths = project.files
        files, digest, packed = pack(paths, f"list data in {IGNORE_FILE}")
        executable = [name for name in files if paths[name].stat().st_mode & stat.S_IXUSR]
    except (OSError, FilesError) as error:
        raise LoadError(f"cannot read the application's source: {error}") from None
    types = sorted(RegistryRunner(registry).types(queues))
    handlers = [(name, registry.find(name, queue)) for name in types for queue in queues]
    manifest = Manifest(
        entry,
        [importable_name(one) for one in modules],
        sorted({*registry.queues, *queues}),
        types,
        python_version(),
        source.packages(),
        files,
        digest,
        sorted({name for name, one in handlers if one is not None and one.process}),
        PINNED_FORMAT,
        project.roots,
        executable,
        project.origins,
    )
    archive, places = Archive(manifest, packed), source.places()
    commit = _commit_of(next(iter(source.files.values())).resolve())
    return OwnRelease(
        archive, source.roots, places, paths=set(paths.values()), project=project, commit=commit
    )


def _commit_of(entry: Path) -> str:
    """Return the commit that is checked out, or "" unless it contains the entry module."""
    from agentnode.releases.project import run_git

    with suppress(OSError, subprocess.SubprocessError):
        top = next((one for one in entry.parents if (one / ".git").exists()), None)
        if top is not None:
            names = run_git(top, "rev-parse", "HEAD", f"HEAD:{entry.relative_to(top).as_posix()}")
            return names.split()[0].decode()
    return ""
