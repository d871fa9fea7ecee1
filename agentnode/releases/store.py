"""The releases in the cluster, as named blobs. Any user may have written those, so only a valid
signature counts. The cluster itself knows which releases are needed, and which are retired."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import aclosing, suppress
from itertools import count
from typing import Final

from agentnode.base.logs import get_logger
from agentnode.base.ports import CoordError, is_worth_repeating
from agentnode.releases.archive import (
    MAX_STORED_BYTES,
    Archive,
    Manifest,
    UnusableError,
    is_signed,
    unverified,
    verified,
)
from agentnode.releases.own import OwnRelease
from coord.client import (
    Client,
    FailedPreconditionError,
    KeptRelease,
    NotFoundError,
    PermissionDeniedError,
)
from coord.client.diagnosis.release_origins import record_origin
from coord.client.diagnosis.releases import prefixes
from coord.client.keys.confinement import unconfined

_POLL_S: Final = 2.0
_POLLS_PER_REVIEW: Final = 5


class Store:
    """The view of one worker. `offer` gets the task types that only earlier releases handle."""

    def __init__(self, client: Client, own: OwnRelease) -> None:
        self._client, self._own = client, own
        self._prefixes = prefixes(client)  # that the worker may write
        self._name = own.archive.manifest.name
        self._manifests: dict[str, Manifest] = {}  # of needed releases with a valid signature
        self._read: dict[str, int] = {}  # the version of each blob that was last verified
        self._unneeded: dict[str, int] = {}  # the same for those that the last review did not need
        self._needed: Sequence[KeptRelease] = ()
        self._started: dict[str, Manifest] = {}  # the needed releases that this worker has run
        self.offer: Callable[[Sequence[str]], object] = lambda _: None
        self._log = get_logger("agentnode.releases")

    async def save(self) -> None:
        """Store the worker's own release, unless it is there. In a namespace, it goes under both
        prefixes if the worker's role allows that, because other workers may know only one."""
        for prefix in list(self._prefixes):
            stored = b""
            with suppress(UnusableError):
                stored = await _download(self._client, prefix + self._name)
                verified(stored, self._name, self._own.keys[:1])
                continue
            try:
                signed = self._own.archive.signed(self._own.keys[0], stored)
                await self._client.blobs.put(prefix + self._name, signed)
            except PermissionDeniedError:
                if len(self._prefixes) == 1:
                    raise
                self._prefixes.remove(prefix)
        # Only under the namespace's own prefix, so that an erasure of the namespace covers the key.
        blob = prefixes(self._client)[0] + self._name
        with suppress(CoordError):  # it is only displayed, and the next worker tries again
            await record_origin(self._client, blob, self._own.commit)

    async def load(self, name: str) -> Archive:
        """Return a release. Raises UnusableError, or CoordError if another try may succeed."""
        return verified(await download(self._client, name), name, self._own.keys)

    async def lacks(self, name: str, queue: str, task_type: str) -> bool:
        """Return whether a release is known to have no such task. Its name vouches for that."""
        with suppress(UnusableError):
            known = self._manifests.get(name)
            known = known or unverified(await download(self._client, name), name).manifest
            return known.lacks(queue, task_type)
        return False

    def offer_types_of(self, manifest: Manifest) -> None:
        """Prepare to run a release. Its children inherit it only if the worker offers their types,
        so that cannot be left to the release's own workers, which may be about to stop."""
        self._started[manifest.name] = manifest
        self.offer(self._former_types())

    async def maintain(self) -> None:
        """Keep the blobs and the offer up to date, until cancelled."""
        trouble, reviewed = "", set[str]()
        for poll in count():
            try:
                started = set(self._started)
                self._needed = needed = await self._client.deployments.releases()
                names, is_due = {one.name for one in needed}, poll % _POLLS_PER_REVIEW == 0
                for name in started - names:
                    del self._started[name]
                # Until the cluster counted this worker, another one may have deleted its release.
                if is_due or poll == 1 or not reviewed >= names:
                    await self._review(needed, deletes=is_due)
                    reviewed = names
                self.offer(self._former_types())
            except CoordError as error:
                if not is_worth_repeating(error) and error.reason != trouble:
                    trouble = error.reason
                    self._log.warning("could not maintain the stored releases", error=str(error))
            await asyncio.sleep(_POLL_S)

    def _former_types(self) -> list[str]:
        """A type is left to the workers that have its code, for as long as they are connected."""
        own, former, handled = self._own.archive.manifest, set[str](), set[str]()
        for one in self._needed:
            manifest = self._manifests.get(one.name)
            if manifest is not None and not set(own.queues).isdisjoint(manifest.queues):
                if one.workers:
                    handled.update(manifest.types)
                elif manifest.is_related(own):
                    former.update(manifest.types)
        return sorted((former - handled).union(*(one.types for one in self._started.values())))

    async def _review(self, needed: Sequence[KeptRelease], *, deletes: bool) -> None:
        versions = Counter[str]()  # summed over the copies of a release
        for prefix in self._prefixes:
            for blob in await self._client.blobs.list(prefix):
                versions[blob.name.removeprefix(prefix)] += blob.version
        names = {self._name, *(one.name for one in needed)}
        self._manifests = {name: one for name, one in self._manifests.items() if name in names}
        self._read = {name: one for name, one in self._read.items() if name in names}
        for name in sorted(names):
            if self._read.get(name) != versions.get(name, 0):
                await self._renew(name)
                self._read[name] = versions.get(name, 0)
        if self._name not in versions:
            self._read.pop(self._name)  # so that the next review notices another deletion
        if deletes:
            # A starting worker stores its release before it counts, so one review is not enough.
            earlier = self._unneeded
            self._unneeded = {name: one for name, one in versions.items() if name not in names}
            for name, _ in sorted(earlier.items() & self._unneeded.items()):
                if any([await self._delete(one + name) for one in self._prefixes]):
                    self._log.info("release deleted, because no run needs it", release=name)

    async def _delete(self, blob: str) -> bool:
        with suppress(PermissionDeniedError), unconfined():
            await self._client.kv.delete(blob)  # its origin
        return await self._client.blobs.delete(blob)

    async def _renew(self, name: str) -> None:
        """Read a release's manifest, and sign it with the current key if an earlier one has."""
        if name == self._name:
            await self.save()
            return
        keys = self._own.keys
        with suppress(UnusableError):
            archive = verified(stored := await download(self._client, name), name, keys)
            self._manifests[name] = archive.manifest
            if not is_signed(stored, keys[0]) and archive.manifest.is_related(
                self._own.archive.manifest
            ):
                for prefix in self._prefixes:
                    await self._client.blobs.put(prefix + name, archive.signed(keys[0], stored))


async def download(client: Client, name: str) -> bytes:
    """Return the blob of a release. Raises UnusableError, or CoordError that may pass."""
    errors = []
    for prefix in prefixes(client):
        try:
            return await _download(client, prefix + name)
        except UnusableError as error:
            errors.append(error)
    raise errors[0]


async def _download(client: Client, blob: str) -> bytes:
    """Workers that start together each store their release once, so any of them may replace the
    blob during a read."""
    while True:
        try:
            return await _read(client, blob)
        except FailedPreconditionError as error:
            if error.reason != "BLOB_CHANGED":
                raise


async def _read(client: Client, blob: str) -> bytes:
    stored = bytearray()
    try:
        async with aclosing(client.blobs.stream(blob)) as chunks:
            async for chunk in chunks:
                stored += chunk
                if len(stored) > MAX_STORED_BYTES:
                    raise UnusableError("its blob is larger than a release can be")
    except NotFoundError:
        raise UnusableError(f"its blob {blob} was deleted") from None
    except PermissionDeniedError as error:
        raise UnusableError(f"the worker may not read it: {error.message}") from None
    return bytes(stored)
