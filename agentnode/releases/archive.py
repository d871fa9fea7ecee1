"""The stored form of a release: three parts, separated by newlines.

    a JSON list of signatures, each an HMAC-SHA256 of the other two parts
    the manifest, as JSON; the name of the release is the start of its SHA-256
    the contents of the files, in the order of the manifest, compressed with zlib

The manifest's format decides how the third part is encrypted, and where the files are unpacked.
`agentnode.releases.formats` has those differences.

A worker parses only the list before it has verified a signature. There are no times, owners or
links, so equal applications in the same folder have equal names."""

from __future__ import annotations

import hashlib
import hmac
import json
import os
import re
import sys
import zlib
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field
from functools import cached_property
from importlib import metadata
from pathlib import Path
from typing import Final

from agentnode.errors import LoadError
from agentnode.releases.formats import (
    BOM,
    KEPT_FORMAT,
    PINNED_FORMAT,
    PURPOSE,
    KeptFormat,
    PinnedFormat,
)
from coord.security.credentials import RELEASE_KEY_VARIABLE

MAX_SOURCE_BYTES: Final = 16 << 20
MAX_FILES: Final = 10_000
MAX_STORED_BYTES: Final = 2 * MAX_SOURCE_BYTES
_MAX_SIGNATURES: Final = 8
_SIGNATURE: Final = re.compile(rb'"([0-9a-f]{64})"')


class UnusableError(Exception):
    """A release must not or cannot be started. The message completes the reason of a parked run."""


@dataclass(frozen=True)
class Manifest:
    """`entry` is a `MODULE[:NAME]`, and `modules` are imported before it. `files` has the size of
    each file, and `digest` covers their contents. The `isolated` types have `process=True`.
    Python imports from the folders in `roots`. `origins` has the absolute paths that the
    release's outermost folders had."""

    entry: str
    modules: list[str]
    queues: list[str]
    types: list[str]
    python: str
    packages: dict[str, str]
    files: dict[str, int]
    digest: str
    isolated: list[str] = field(default_factory=list)
    format: int = KEPT_FORMAT
    roots: list[str] = field(default_factory=list)
    executable: list[str] = field(default_factory=list)
    origins: dict[str, str] = field(default_factory=dict)

    @property
    def is_pinned(self) -> bool:
        return self.format == PINNED_FORMAT

    @property
    def is_spared(self) -> bool:
        """Whether an earlier release of coord has stored it. Only its Python shows that, because a
        worker of 0.9.0 rejects a manifest with a new field."""
        return tuple(map(int, self.python.split("."))) < (3, 15)

    @cached_property
    def layout(self) -> PinnedFormat | KeptFormat:
        """The rules of its format."""
        if self.is_pinned:
            return PinnedFormat(self.roots, self.executable)
        return KeptFormat.of_files(self.files)

    @cached_property
    def encoded(self) -> bytes:
        fields = asdict(self)
        for name in self.layout.omitted_fields:
            del fields[name]
        return json.dumps(fields, sort_keys=True).encode()

    @property
    def import_roots(self) -> list[str]:
        return self.layout.import_roots()

    def place_of(self, name: str) -> Path:
        """Return the relative path of a file once it is unpacked."""
        return self.layout.place_of(name)

    @property
    def name(self) -> str:
        return _name_of(self.encoded)

    def lacks(self, queue: str, task_type: str) -> bool:
        return task_type not in self.types or queue not in self.queues

    def is_related(self, other: Manifest) -> bool:
        """Return whether both are releases of one application. One deploy may rename either its
        entry point or all of its tasks."""
        has_common_task = any(set(self.types) & set(other.types))
        return has_common_task or self.entry.partition(":")[0] == other.entry.partition(":")[0]

    def changed_libraries(self) -> list[str]:
        """Describe the versions of Python and of imported packages that differ in this process."""
        versions = [("Python", self.python, python_version())]
        versions += [(name, old, _installed(name)) for name, old in self.packages.items()]
        return [
            f"{name} {old} is now {new or 'missing'}" for name, old, new in versions if old != new
        ]


@dataclass(frozen=True)
class Archive:
    """A release with its compressed files."""

    manifest: Manifest
    packed: bytes

    def signed(self, key: str, stored: bytes = b"") -> bytes:
        """Return the blob. It keeps the signatures in `stored`, for workers with other keys."""
        body = self.manifest.encoded + b"\n" + self.manifest.layout.encode(self.packed, key)
        others, old_body = _split(stored)
        own = [_signature(one, body) for one in (key.lstrip(BOM), key)]
        signatures = dict.fromkeys([*own, *(others if body == old_body else ())])
        return json.dumps([*signatures][:_MAX_SIGNATURES]).encode() + b"\n" + body

    def unpack(self, folder: Path) -> None:
        """Write the files into an empty folder, and make them read-only."""
        contents, start = zlib.decompress(self.packed), 0
        for name, size in sorted(self.manifest.files.items()):
            path, data = folder / self.manifest.place_of(name), contents[start : start + size]
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(data)
            protect(path, is_executable=self.manifest.layout.is_executable(name, data))
            start += size


def protect(path: Path, *, is_executable: bool) -> None:
    """Make a path read-only. Modes do not restrain root, so its copies can have the usual ones."""
    path.chmod((0o555 if is_executable else 0o444) | (0o200 if os.geteuid() == 0 else 0))


def python_version() -> str:
    return f"{sys.version_info.major}.{sys.version_info.minor}"


def pack(files: Mapping[str, Path], remedy: str) -> tuple[dict[str, int], str, bytes]:
    """Return the `files` and `digest` of a manifest, and the compressed contents."""
    sizes = {name: path.stat().st_size for name, path in files.items()}
    if sum(sizes.values()) > MAX_SOURCE_BYTES or len(sizes) > MAX_FILES:
        largest = ", ".join(sorted(sizes, key=lambda name: -sizes[name])[:3])
        raise LoadError(
            f"the release would have {len(sizes):,} files and {sum(sizes.values()):,} bytes, but"
            f" the limits are {MAX_FILES:,} files and {MAX_SOURCE_BYTES >> 20} MiB. Install large"
            f" modules as packages, and {remedy}. The largest are {largest}"
        )
    contents = {name: files[name].read_bytes() for name in sorted(files)}
    joined = b"".join(contents.values())
    sizes = {name: len(data) for name, data in contents.items()}
    return sizes, hashlib.sha256(joined).hexdigest(), zlib.compress(joined)


def is_signed(stored: bytes, key: str) -> bool:
    """Return whether a blob has a valid signature by this key. Older blobs are signed with the
    key's byte order mark, so that spelling counts too."""
    signatures, body = _split(stored)
    expected = (_signature(mark + key.lstrip(BOM), body) for mark in ("", BOM))
    return any(hmac.compare_digest(own, one) for own in expected for one in signatures)


def verified(stored: bytes, name: str, keys: Sequence[str]) -> Archive:
    """Return the release `name` from its blob. Raises UnusableError unless a key has signed it."""
    if (key := next((one for one in keys if is_signed(stored, one)), None)) is None:
        raise UnusableError(
            f"no key in {RELEASE_KEY_VARIABLE} has signed it, or it was altered. If the key has"
            f" changed, restart the workers with {RELEASE_KEY_VARIABLE}=NEW,OLD"
        )
    archive = unverified(stored, name)
    return Archive(archive.manifest, archive.manifest.layout.decode(archive.packed, key))


def unverified(stored: bytes, name: str) -> Archive:
    """Return the release `name` without checking who has written it. Never unpack the result."""
    encoded, _, packed = _split(stored)[1].partition(b"\n")
    if _name_of(encoded) != name:
        raise UnusableError("another release was stored under its name")
    fields = json.loads(encoded)
    if fields["format"] not in (KEPT_FORMAT, PINNED_FORMAT):
        raise UnusableError("a newer version of coord has stored it")
    return Archive(Manifest(**fields), packed)


def _name_of(manifest: bytes) -> str:
    return hashlib.sha256(manifest).hexdigest()[:16]


def _split(stored: bytes) -> tuple[list[str], bytes]:
    head, _, body = stored.partition(b"\n")
    return [one.decode() for one in _SIGNATURE.findall(head[: 100 * _MAX_SIGNATURES])], body


def _signature(key: str, body: bytes) -> str:
    return hmac.digest(key.encode(errors="surrogateescape"), PURPOSE + body, "sha256").hex()


def _installed(package: str) -> str:
    """Return the version of a package, or "" if it is missing."""
    try:
        return metadata.version(package)
    except metadata.PackageNotFoundError:
        return ""
