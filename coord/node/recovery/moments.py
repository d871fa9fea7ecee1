"""Chooses the backup and the log from which a past moment is rebuilt."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from itertools import chain, dropwhile
from typing import Final, NamedTuple

from coord.storage.backup.errors import BackupError
from coord.storage.backup.listing import Listing
from coord.storage.backup.manifest import Manifest
from coord.storage.backup.periods import Period

NO_LIMIT: Final = 1 << 64
_RESTORED_REVISIONS: Final = 10**15  # a restore moves the revision to the time in microseconds


def iso_time(unix_ms: int) -> str:
    """Return a time in the form that `--until` accepts, without rounding."""
    try:
        moment = datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=unix_ms)
    except OverflowError:
        return str(unix_ms)
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


class Moment(NamedTuple):
    """Where a replay stops. At most one limit is set, and none means the latest state."""

    until_ms: int = NO_LIMIT
    before_revision: int = NO_LIMIT
    before_index: int = NO_LIMIT

    def includes(self, manifest: Manifest) -> bool:
        """Return whether a backup has nothing from after this moment."""
        return (
            manifest.state_unix_ms <= self.until_ms
            and manifest.revision < self.before_revision
            and manifest.applied_index < self.before_index
        )

    def __str__(self) -> str:
        if self.until_ms != NO_LIMIT:
            return f"the state at {iso_time(self.until_ms)}"
        if self.before_revision != NO_LIMIT:
            return f"the state before revision {self.before_revision}"
        if self.before_index != NO_LIMIT:
            return f"the state before entry {self.before_index}"
        return "the latest state"


class Route(NamedTuple):
    """The way to a moment: the last `period` that begins before it, and the names of its `backups`
    that precede the moment, newest first. `earlier` and `later` are the cluster's other periods.
    `successor_ms` is the first moment of a cluster that ran after all of them, or 0."""

    period: Period
    backups: list[str]
    earlier: list[Period]
    later: list[Period]
    successor_ms: int = 0

    @property
    def manifest(self) -> Manifest:
        return self.period.backups[self.backups[0]].manifest

    @property
    def last(self) -> Period:
        return self.later[-1] if self.later else self.period

    def check(self, moment: Moment) -> None:
        """Raise BackupError if the names of the files already show that a replay is in vain."""
        if self.period.until_ms < moment.until_ms < NO_LIMIT or (moment == Moment() and self.later):
            raise self.unreachable(moment)
        after = list(dropwhile(lambda one: one.until_ms <= moment.until_ms, self.period.pieces))
        again = [one for one in after if one.until_ms <= moment.until_ms]
        if again and again[-1].last > after[0].after:
            raise BackupError(
                f"cannot restore {moment}: the cluster's clock was set back, and passed that time "
                f"more than once; pass --before-index {after[0].after + 1} for the first time, or "
                f"--before-index {again[-1].last + 1} for the last"
            )

    def unreachable(self, moment: Moment, cause: str = "", reached_ms: int = 0) -> BackupError:
        """Return the error for a replay that ends early, by default at the end of the period."""
        resumed_ms = next((one.from_ms for one in self.later if one.backups), self.successor_ms)
        until = f" until {iso_time(resumed_ms)}" if resumed_ms else ""
        if not self.period.pieces:
            cause = cause or f"no log was stored after {self.backups[0]}{until}"
        elif until or self.later:
            cause = cause or f"the stored log has a gap{until} after entry {self.period.last_index}"
        else:
            cause = cause or "it is past the end of the stored log"
        last = iso_time(reached_ms or self.period.until_ms)
        return BackupError(
            f"cannot restore {moment}: {cause}. Before that, the last moment that can be restored "
            f"is {last}; pass --until {last}"
        )


def find_route(listing: Listing, moment: Moment, source: str, first: str = "") -> Route:
    """Return the route to a moment, optionally from the backup named `first`. `source` is for
    messages. Raises BackupError."""
    found = (_route_in(periods, moment, first) for periods in listing.periods.values())
    routes = sorted(filter(None, found), key=lambda route: route.manifest.created_unix_ms)
    if not routes:
        raise _nothing_before(listing, moment, source, first)
    route, periods = routes[-1], list(chain.from_iterable(listing.periods.values()))
    newer = [one.from_ms for one in periods if one.backups and one.from_ms > route.last.until_ms]
    # Each cluster numbers its entries from the start, so an index may mean a newer one.
    if not _succeeds(route, routes[:-1]) or (newer and moment.before_index != NO_LIMIT):
        choices = [
            f"--from {one.period.backups[one.backups[0]].path} (cluster {one.manifest.cluster_id}, "
            f"revision {one.manifest.revision}, restorable until {iso_time(one.period.until_ms)})"
            for one in routes
        ]
        raise BackupError(
            f"{source} has the backups of several clusters; choose a cluster by passing one of "
            f"its backups: {' or '.join(choices)}"
        )
    if (
        moment == Moment()
        and not route.later
        and any(one.until_ms > route.period.until_ms and not one.backups for one in periods)
    ):
        raise route.unreachable(moment, "a later cluster's log is there, but not its backup")
    return route._replace(successor_ms=min(newer, default=0))


def _route_in(periods: list[Period], moment: Moment, first: str) -> Route | None:
    for at, period in reversed(list(enumerate(periods))):
        names = [
            name
            for name, info in reversed(period.backups.items())
            if moment.includes(info.manifest) and first in ("", name)
        ]
        if names:
            return Route(period, names, periods[:at], periods[at + 1 :])
    return None


def _succeeds(route: Route, others: Iterable[Route]) -> bool:
    """Return whether a cluster was restored after the others had stopped. Being newer is not
    enough: nodes that restart without their disks found an empty cluster of the same name."""
    began_ms = next(one.from_ms for one in [*route.earlier, route.period] if one.backups)
    return all(
        route.manifest.revision >= _RESTORED_REVISIONS
        and route.manifest.cluster_id == other.manifest.cluster_id
        and began_ms > other.last.until_ms
        for other in others
    )


def _nothing_before(listing: Listing, moment: Moment, source: str, first: str) -> BackupError:
    manifests = [
        info.manifest
        for periods in listing.periods.values()
        for period in periods
        for name, info in period.backups.items()
        if first in ("", name)
    ]
    if not manifests:
        return BackupError(
            f"found no complete scheduled backup at {source}; pass the cluster's "
            "backup_destination to --from, or restore another backup with 'coord backup restore'"
        )
    oldest = min(manifests, key=lambda one: one.created_unix_ms)
    return BackupError(
        f"cannot restore {moment}: the first moment that can be restored from {source} is "
        f"{iso_time(oldest.created_unix_ms)}, at revision {oldest.revision} and entry "
        f"{oldest.applied_index}; choose a later moment"
    )
