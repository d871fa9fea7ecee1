"""Reads stored data: the threads that 0.9.0 wrote under a default prefix without the namespace.

This chooses the prefix under which an adapter finds a thread. A prefix that the application gave is
used as it is. The default one follows `NAMESPACE/`."""

from __future__ import annotations

from coord.client import Client, FailedPreconditionError, PermissionDeniedError, prefix_end
from coord.client.keys.confinement import namespace_prefix, unconfined
from coord.common.advice import Option, cited
from coord.integrations.keys import check_prefix
from coord.workflow.sparing import is_caller_spared


class Prefix:
    """The prefix of an adapter's keys and blobs. `plain` is that prefix without a namespace."""

    def __init__(self, given: str | None, adapter: str) -> None:
        self.plain = check_prefix(adapter if given is None else given)
        self._adapter, self._is_given = adapter, given is not None

    def home(self, client: Client) -> str:
        """Return the prefix for new data."""
        return self.plain if self._is_given else namespace_prefix(client._core) + self.plain

    async def of_thread(self, client: Client, keys: str, thread: str) -> str:
        """Return the prefix of a thread that has keys that start with `keys`, after that prefix.
        `thread` is its name for `--thread`. Raises FailedPreconditionError if it must be moved."""
        return await self._locate(client, keys, self._option(thread))

    async def of_key(self, client: Client, keys: str, group: str) -> str:
        """Like `of_thread`, for one item of a group whose items are read together."""
        return await self._locate(client, keys, self.plain + group, group=group)

    async def of_listing(
        self, client: Client, keys: str, group: str = "", thread: str | None = None
    ) -> str:
        """Like the others, for a call that reads many. It must not miss any that were not moved."""
        selection = self.plain + group if thread is None else self._option(thread)
        return await self._locate(client, keys, selection, group=keys, is_listing=True)

    def _option(self, thread: str) -> Option:
        return "--thread", f"{self._adapter}:{thread}"

    async def _locate(
        self,
        client: Client,
        keys: str,
        selection: str | Option,
        *,
        group: str | None = None,
        is_listing: bool = False,
    ) -> str:
        home = self.home(client)
        if home == self.plain or (not is_listing and await has_keys(client, home + keys)):
            return home
        if (is_left := await has_keys(client, self.plain + keys)) is None:
            return home
        if is_caller_spared():
            # A worker of 0.9.0 may continue this run, so its new threads stay where that one looks.
            has_moved = not is_left and group is not None and await has_keys(client, home + group)
            return home if has_moved else self.plain
        if not is_left:
            return home
        raise FailedPreconditionError(
            f"keys that start with {self.plain + keys!r} are outside namespace "
            f"{namespace_prefix(client._core)[:-1]!r}, where the default prefix is now {home!r}. "
            f"If they belong to another tenant, pass prefix={home!r} to the adapter. If they are "
            f"yours, move them: run {cited('coord kv move', selection)} in this namespace. Or keep "
            f"them in place: pass prefix={self.plain!r}, and use the namespace that wrote them, "
            "because no other can read their large values",
            "THREAD_OUTSIDE_NAMESPACE",
        )


async def has_keys(client: Client, prefix: str) -> bool | None:
    """Return whether any key has a prefix, or None if the client may not read them."""
    try:
        with unconfined():
            found = await client.kv.range(prefix, prefix_end(prefix), limit=1, keys_only=True)
    except PermissionDeniedError:
        return None
    return bool(found.kvs)
