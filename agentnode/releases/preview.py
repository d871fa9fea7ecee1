"""What `agentnode check` can tell about kept releases without starting them."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from agentnode.base.identity import release_keys
from agentnode.errors import LoadError
from agentnode.handler.registry import Registry
from agentnode.releases.archive import UnusableError, pack, unverified, verified
from agentnode.releases.source import Source
from agentnode.releases.store import download
from coord.client import Client, PermissionDeniedError


class Fallbacks:
    """Judges each release once. It verifies signatures only if this process has the keys."""

    def __init__(self, client: Client, registry: Registry) -> None:
        self._client, self._registry = client, registry
        self._problems: dict[str, str] = {}
        self._digests: dict[tuple[str, ...], str] = {}
        self._lock = asyncio.Lock()

    async def problem(self, release: str) -> str:
        """Return why a worker with this code could not fall back on a release, or ""."""
        async with self._lock:
            if release not in self._problems:
                self._problems[release] = await self._judge(release)
        return self._problems[release]

    async def _judge(self, release: str) -> str:
        if not self._registry._strict or self._registry.version:
            return "only a strict agent without a version can keep releases"
        try:
            if any(
                one.name == release and one.retired
                for one in await self._client.deployments.releases()
            ):
                return "an operator has retired it"
            stored, keys = await download(self._client, release), release_keys()
            manifest = (
                verified(stored, release, keys) if keys else unverified(stored, release)
            ).manifest
            manifest.check_environment()
        except (UnusableError, PermissionDeniedError) as error:
            return str(error)
        if not manifest.is_pinned and manifest.digest == self._own_digest(tuple(manifest.modules)):
            return "it has the same source, so a setting may have changed"
        return ""

    def _own_digest(self, modules: tuple[str, ...]) -> str:
        if modules not in self._digests:
            self._digests[modules] = ""
            with suppress(LoadError, OSError):
                self._digests[modules] = pack(Source(modules).files)[1]
        return self._digests[modules]
