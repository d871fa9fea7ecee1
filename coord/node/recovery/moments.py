"""Chooses the backup and the log from which a past moment is rebuilt."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from itertools import dropwhile
from typing import Final, NamedTuple

from coord.node.recovery.forks import SeveralHistoriesError, selected_by
from coord.storage.backup.ancestry import branch_of, series_of
from coord.storage.backup.errors import BackupError
from coord.storage.backup.histories import History, current_among, key_of, rivals_of
from coord.storage.backup.listing import Listing
from coord.storage.backup.manifest import Manifest
from coord.storage.backup.periods import Period

NO_LIMIT: Final = 1 << 64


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
    that precede the moment, newest first. `earlier` and `later` are its history's other periods.
    `successor_ms` is the first moment of the cluster that succeeded it, or 0."""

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


def find_route(listing: Listing, moment: Moment, source: str, chosen: str = "") -> Route:
    """Return the route to a moment, optionally in the history of the file named `chosen`. `source`
    is for messages. Raises BackupError."""
    everything = listing.histories
    histories = selected_by(chosen, everything) if chosen else everything
    _check_readable(listing, histories, is_chosen=bool(chosen))

    def several(choices: list[History], *, is_fork: bool) -> BackupError:
        ordered = [one for one in everything if one in choices]
        return SeveralHistoriesError(source, ordered, listing, is_fork=is_fork)

    if chosen and len(histories) > 1:
        raise several(histories, is_fork=True)
    found = {one: _route_in(one, moment, chosen) for one in histories}
    routes = {one: route for one, route in found.items() if route is not None}
    if not routes:
        raise _nothing_before(histories, moment, listing.prefix + chosen if chosen else source)
    history, *unordered = latest = current_among(list(routes))
    # Among `routes`, a fork that a later restore has settled still matters.
    rivals = [
        rival for one in latest for among in (histories, latest) for rival in rivals_of(one, among)
    ]
    if rivals or unordered:
        raise several(latest + rivals if rivals else list(routes), is_fork=bool(rivals))
    route = routes[history]
    newer = [one for one in histories if _is_newer(one, history, everything)]
    # Each cluster numbers its entries from the start, so an index may mean a newer one.
    if moment.before_index != NO_LIMIT and any(one.backups for one in newer):
        raise several([history, *[one for one in newer if one.backups]], is_fork=False)
    if moment == Moment() and not route.later and newer:
        raise route.unreachable(moment, "a later cluster's log is there, but not its backup")
    starts = [period.from_ms for one in newer for period in one.periods if period.backups]
    return route._replace(successor_ms=min(starts, default=0))


def _check_readable(listing: Listing, histories: list[History], *, is_chosen: bool) -> None:
    """Raise BackupError if the store has failed to return a file that may hide a history."""
    known = {key_of(one.series, file.branch) for one in histories for file in one.files}
    for series, stored in listing.series.items():
        for ancestry in stored.ancestries.values():
            known.update(ancestry.replaces or (), [key_of(series, one) for one in ancestry.ended])
    unknown = [
        listing.problems[listing.prefix + name]
        for name in listing.unreadable
        if branch_of(name) and known.isdisjoint([name, key_of(series_of(name), branch_of(name))])
    ]
    for error in [one.error for one in current_among(histories)] + ([] if is_chosen else unknown):
        if error:
            raise BackupError(
                f"{error}. Without that file, the latest history is unknown; try again, or pass "
                "a backup to --from"
            )


def _is_newer(one: History, history: History, everything: list[History]) -> bool:
    """Return whether a cluster ran after `history`. Only dates can say so of an unrelated one, but
    they decide no more than whether a restore is refused."""
    if one.series == history.series or one not in current_among([one, history]):
        return False
    if one.succeeds(history):
        return True
    is_later = one.periods[-1].until_ms > history.periods[-1].until_ms
    return is_later and one in current_among(everything)


def _route_in(history: History, moment: Moment, chosen: str) -> Route | None:
    usable = [name for name, info in history.backups.items() if moment.includes(info.manifest)]
    if chosen in usable:
        del usable[usable.index(chosen) + 1 :]
    periods = history.periods
    for at, period in reversed(list(enumerate(periods))):
        if names := [name for name in reversed(usable) if name in period.backups]:
            return Route(period, names, periods[:at], periods[at + 1 :])
    return None


def _nothing_before(histories: list[History], moment: Moment, source: str) -> BackupError:
    oldest = next((info.manifest for one in histories for info in one.backups.values()), None)
    if oldest is None and source.endswith((".backup", ".backuplog")):
        return BackupError(
            f"found no complete scheduled backup at {source}. If the cluster has pruned this file, "
            "pass its backup_destination to --from, which lists the current files to choose from"
        )
    if oldest is None:
        return BackupError(
            f"found no complete scheduled backup at {source}; pass the cluster's "
            "backup_destination to --from, or restore another backup with 'coord backup restore'"
        )
    return BackupError(
        f"cannot restore {moment}: the first moment that can be restored from {source} is "
        f"{iso_time(oldest.created_unix_ms)}, at revision {oldest.revision} and entry "
        f"{oldest.applied_index}; choose a later moment"
    )
