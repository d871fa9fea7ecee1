"""What `agentnode check` can tell about the releases that runs would continue on."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from agentnode.errors import LoadError
from agentnode.handler.registry import Registry
from agentnode.releases.archive import Archive, Manifest, UnusableError, unverified, verified
from agentnode.releases.keys import find_keys
from agentnode.releases.own import own_release
from agentnode.releases.store import download
from agentnode.releases.unpacking import unpack
from coord.client import Client, PermissionDeniedError
from coord.security.credentials import RELEASE_KEY_VARIABLE

_NO_KEY: Final = f"its code is loaded only with the workers' {RELEASE_KEY_VARIABLE}"


class Fallback(NamedTuple):
    """What a worker with the local code and libraries would do with a release."""

    problem: str = ""  # why it could not start the release
    is_local: bool = False  # a pinned release has the local source, so its runs can be replayed
    changes: str = ""  # how the libraries differ from those of the release
    unpack: Callable[[Path], None] | None = None  # if its own code can replay its runs
    pinned: Manifest | None = None
    obstacle: str = ""  # why it has neither the local source nor `unpack`
    is_foreign: bool = False  # it belongs to another application


class Fallbacks:
    """Judges each release once. It verifies signatures only if this process has the keys."""

    def __init__(
        self, client: Client, registry: Registry, entry: str = "", loaded: str = ""
    ) -> None:
        """`entry` is the module of `registry`, and `loaded` its release if it comes from one."""
        self._client, self._registry, self._entry = client, registry, entry
        self._judged: dict[str, Fallback] = {loaded: Fallback(is_local=True)} if loaded else {}
        self._lock = asyncio.Lock()

    async def of(self, release: str) -> Fallback:
        """Return the judgment of a release."""
        async with self._lock:
            if release not in self._judged:
                self._judged[release] = await self._judge(release)
        return self._judged[release]

    async def _judge(self, release: str) -> Fallback:
        if self._registry.version:
            return Fallback("only an agent without a version can pin releases")
        try:
            if any(
                one.name == release and one.retired
                for one in await self._client.deployments.releases()
            ):
                return Fallback("an operator has retired it")
            stored, keys = await download(self._client, release), self._keys()
            archive = verified(stored, release, keys) if keys else unverified(stored, release)
            found = await self._compare(archive, is_verified=bool(keys))
            return found._replace(pinned=archive.manifest)
        except (UnusableError, PermissionDeniedError) as error:
            return Fallback(str(error))

    def _keys(self) -> list[str]:
        with suppress(LoadError):
            return find_keys(self._client.endpoints, self._client._discovery.access.origin)
        return []

    async def _compare(self, archive: Archive, *, is_verified: bool) -> Fallback:
        """Compare a release with the local source and libraries."""
        old = archive.manifest
        changes = ", ".join(old.changed_libraries())
        try:
            entry = self._entry or old.entry
            own = await asyncio.to_thread(own_release, self._registry, old.queues, entry)
            local = own.archive.manifest
            if old.is_pinned and (local.files, local.digest) == (old.files, old.digest):
                own.follow_paths()
                return Fallback(is_local=True)
        except LoadError as error:
            return Fallback(changes=changes, obstacle=str(error))
        if not local.is_related(old):
            return Fallback(obstacle=f"it belongs to {old.entry}", is_foreign=True)
        if not is_verified:
            return Fallback(changes=changes, obstacle=_NO_KEY)
        return Fallback(changes=changes, unpack=partial(unpack, archive, own))
