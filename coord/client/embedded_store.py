"""How programs and commands find and use the embedded store."""

from __future__ import annotations

import asyncio
import atexit
import os
import socket
import sys
from collections import Counter
from contextlib import suppress
from pathlib import Path
from threading import Lock, Timer
from typing import Final, NoReturn

from coord.client.transport import endpoints as addresses
from coord.client.transport.endpoints import VARIABLE
from coord.client.transport.stand_in import stand_in
from coord.common.escapes import escape_text
from coord.embedded import directory as directories
from coord.embedded.directory import Directory, chosen_directory, directory_of, holds_store
from coord.embedded.directory import StoreError as StoreError  # noqa: PLC0414
from coord.embedded.link import Link
from coord.embedded.repository import Worktree, current_worktree
from coord.security.credentials import Origin, origin_of

LINGER_S: Final = 5.0  # so that consecutive runs in one process share a node


def is_cluster_configured(origin: Origin | None = None) -> bool:
    """Return whether endpoints, credentials or a test select a cluster instead of the store."""
    if stand_in() is not None:
        return True
    if endpoints := os.environ.get(VARIABLE, "").strip():
        return directory_of(endpoints) is None
    origin = origin or origin_of()
    return bool(origin.path or origin.token or origin.base.secure or origin.base.endpoints)


class Store:
    """One use of a store, as a synchronous or asynchronous context manager. Entering waits until
    the store is ready, and raises StoreError if it cannot start."""

    def __init__(self, link: Link) -> None:
        self._link = link
        self.directory = link.directory.path
        self.endpoint = link.directory.endpoint

    async def lost(self) -> NoReturn:
        """Raise StoreError once the store is permanently unavailable."""
        # Polled, because a callback on the shared future could never be removed again.
        while not self._link.failure.done():  # noqa: ASYNC110
            await asyncio.sleep(0.2)
        raise StoreError(self._link.failure.result())

    def __enter__(self) -> Store:
        try:
            self._link.settled.result()
        except BaseException:
            self.__exit__()
            raise
        if self._link.failure.done():
            self.__exit__()
            raise StoreError(self._link.failure.result())
        return self

    def __exit__(self, *_: object) -> None:
        _links.release(self._link)

    async def __aenter__(self) -> Store:
        try:
            await asyncio.wrap_future(self._link.settled)
        except BaseException:
            self.__exit__()
            raise
        return self.__enter__()

    async def __aexit__(self, *_: object) -> None:
        self.__exit__()


def use_store(directory: Path | None = None) -> Store:
    """Create the store if necessary, and begin to start or join its node in the background.
    `directory` defaults to COORD_DIR, then to ./.coord. Raises StoreError."""
    return Store(_links.acquire(directory.resolve() if directory else chosen_directory()))


def store_for_command(
    program: str, origin: Origin, *, shared: bool = False, create: bool = False
) -> str:
    """Return the endpoint of a store for a command without endpoints, or "" if it should use a
    cluster. The store stays available until the process exits. Raises StoreError.

    COORD_DIR comes first, then ./.coord, then the store that the worktrees of a git repository
    share. With `shared`, that one comes before ./.coord. With `create`, it need not exist."""
    if is_cluster_configured(origin):
        return ""
    remark = ""
    if os.environ.get(directories.VARIABLE, "").strip():
        directory = chosen_directory()
        if not create and not holds_store(directory):
            raise StoreError(
                f"there is no embedded store in {directory}: run your application first, or "
                f"correct {directories.VARIABLE}"
            )
    else:
        worktree, has_own = current_worktree(), holds_store(Path(directories.DEFAULT))
        if shared and worktree and _uses_local_cluster(worktree, may_choose=create):
            remedy = f"to use an embedded store instead, create the directory {worktree.store}"
            sys.stderr.write(escape_text(f"{program}: using the local cluster; {remedy}\n"))
            return ""
        common = worktree.store if worktree and (create or worktree.store.is_dir()) else None
        if common is not None and (shared or not has_own):
            directory = common
        elif has_own:
            directory = chosen_directory()
            remark = f", not the repository's in {common}" if common else ""
        elif create:  # a store of its own would silently coordinate with no other session
            raise StoreError(
                f"the working directory {os.getcwd()} is not in a git repository: start the "
                f"command in one, or set {directories.VARIABLE} or {VARIABLE}"
            )
        else:
            return ""
    endpoint = use_store(directory).__enter__().endpoint
    sys.stderr.write(escape_text(f"{program}: using the embedded store in {directory}{remark}\n"))
    return endpoint


def _uses_local_cluster(worktree: Worktree, *, may_choose: bool) -> bool:
    """A new store would divert the repository's commands from a cluster at the default address.
    The choice is recorded, so that assistants are not split between the two after an outage."""
    choice = worktree.common / "coord-uses-local-cluster"
    if may_choose and not (worktree.store.is_dir() or choice.exists()):
        host, _, port = addresses.DEFAULT_ENDPOINTS.rpartition(":")
        with suppress(OSError), socket.create_connection((host, int(port)), timeout=2):
            choice.touch()
    return choice.exists() and not worktree.store.is_dir()


class _Links:
    """The links of this process, each shared by all uses of its store."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self._lock = Lock()
        self._uses: Counter[Link] = Counter()
        self._idle: dict[Link, Timer] = {}

    def acquire(self, path: Path) -> Link:
        with self._lock:
            for link in self._uses:
                found = link.directory
                if found.path == path and found.is_in_place() and not link.failure.done():
                    break
            else:
                link = Link(Directory(path))
            self._uses[link] += 1
            if timer := self._idle.pop(link, None):
                timer.cancel()
            return link

    def release(self, link: Link) -> None:
        with self._lock:
            if not self._uses[link]:  # closed, or inherited through a fork
                return
            self._uses[link] -= 1
            if not self._uses[link]:
                timer = self._idle[link] = Timer(LINGER_S, self._close_if_idle, (link,))
                timer.daemon = True
                timer.start()

    def _close_if_idle(self, link: Link) -> None:
        with self._lock:
            if self._idle.pop(link, None) is None:
                return
            del self._uses[link]
        link.close()
        link.directory.close()

    def close(self) -> None:
        with self._lock:
            links = list(self._uses)
            for timer in self._idle.values():
                timer.cancel()
            self._uses.clear()
            self._idle.clear()
        for link in links:
            link.close()
            link.directory.close()


_links: Final = _Links()


@atexit.register
def close_stores() -> None:
    """Leave all stores now, and wait for the nodes that have no other users to exit."""
    _links.close()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_links.reset)
