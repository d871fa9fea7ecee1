"""Where a named workspace is kept between runs: in named blobs, with a record of its writers."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from typing import Final

from agentnode.errors import PermanentError
from agentnode.replay.execution.run import Run
from coord.client import Fence, NotFoundError, PermissionDeniedError
from coord.client.blobs.links import link_blobs
from coord.client.erasure.writers import ThreadWriter
from coord.common.threads import UNKNOWN, WORKSPACE_WRITERS, workspace_prefix

_MAX_NAME_BYTES: Final = 150  # after escaping, so that the names of its blobs fit
_MAX_PREFIX_BYTES: Final = 188


class NamedFiles:
    """Raises PermanentError if the name is invalid. Only the holder of `lock` may publish."""

    def __init__(self, run: Run, name: str) -> None:
        self._run, self._name, self.lock = run, name, f"workspaces/{name}"
        size = 0
        with contextlib.suppress(AttributeError, TypeError, UnicodeError):
            escaped = workspace_prefix("", name).split("/")[1]
            size = len(escaped.encode()) if name.isprintable() else 0
        if not 0 < size <= _MAX_NAME_BYTES:
            raise PermanentError(
                f"the name of a workspace must be printable text of 1 to {_MAX_NAME_BYTES} bytes,"
                f" not {name!r:.80}. It is not a local path: to work on existing files, copy or"
                " clone them into the workspace in a step"
            )

    @property
    def _prefix(self) -> str:
        namespace = self._run.services.client()._discovery.access.credentials.namespace
        prefix = workspace_prefix(namespace, self._name)
        if (excess := len(prefix.encode()) - _MAX_PREFIX_BYTES) > 0:
            raise PermanentError(
                f"the name of workspace {self._name!r} is {excess} bytes too long for namespace"
                f" {namespace!r}: shorten it"
            )
        return prefix

    @contextlib.contextmanager
    def naming_permissions(self) -> Iterator[None]:
        """Add to a refusal all that the worker needs, so that one change of its role is enough."""
        try:
            yield
        except PermissionDeniedError as error:
            raise PermanentError(
                f"workspace {self._name!r} needs the permissions 'read,write key:{self._prefix}*'"
                f" and 'write lock:{self.lock}'. Add them to the worker's role, and retry the task"
                f" ({error})"
            ) from None

    async def take(self) -> list[str]:
        """Give the task the published blobs, and return their names."""
        run = self._run
        return await link_blobs(
            run.services.client()._core, run.held.key, source_prefix=self._prefix
        )

    async def publish(self, names: Sequence[str]) -> None:
        """Replace the published blobs. A run that changes nothing is not recorded as a writer, so
        it does not prevent an erasure. The record comes first, so that no files lack one."""
        client, held, prefix = self._run.services.client(), self._run.held, self._prefix
        is_empty = False
        with contextlib.suppress(NotFoundError):  # some were deleted, and all are now replaced
            if (earlier := await self.take()) == list(names):
                return
            is_empty = not earlier
        key = prefix + WORKSPACE_WRITERS
        start = None if is_empty or await client.kv.get(key) else UNKNOWN
        writer = ThreadWriter(held.claim.task_id, held.claim.labels)
        await writer.note(client, Fence.task(*held.key), key, prefix, start)
        await link_blobs(client._core, held.key, names, target_prefix=prefix)
