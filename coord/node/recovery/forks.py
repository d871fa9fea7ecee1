"""Lets the operator choose between the histories in a destination, by passing a file to --from."""

from __future__ import annotations

from collections.abc import Sequence

from coord.common.advice import command_line
from coord.storage.backup.errors import BackupError
from coord.storage.backup.histories import History
from coord.storage.backup.listing import Listing


class SeveralHistoriesError(BackupError):
    """The operator must choose one of `histories`, which are in `listing`."""

    def __init__(
        self, source: str, histories: list[History], listing: Listing, *, is_fork: bool
    ) -> None:
        self.histories = histories
        self.listing = listing
        self.cause = (
            f"the backups in {source} have forked: a copy of the cluster, or one that was restored "
            "or rolled back, has written there too"
            if is_fork
            else f"{source} has the backups of several clusters"
        )
        # If the original has stored files since, the other one is certainly a copy.
        is_continued = not all(own_files(one, histories) for one in histories)
        if is_fork and is_continued and any(one.is_moved for one in histories):
            self.cause = (
                f"the backups in {source} may include those of a copy: all nodes of the cluster "
                "have started on other hosts or in other directories, and no operator has run "
                "'coord backup confirm-move'"
            )
        choices = [listing.prefix + selector_of(one, listing.histories) for one in histories]
        options = " or ".join(command_line("", ("--from", one)) for one in choices)
        super().__init__(f"{self.cause}; pass {options}")


def own_files(history: History, everything: Sequence[History]) -> list[str]:
    """Return the names of the files that no other history includes, in order."""
    others = {file.name for one in everything if one is not history for file in one.files}
    return [file.name for file in history.files if file.name not in others]


def selector_of(history: History, everything: Sequence[History]) -> str:
    """Return the name of a file that selects this history, if possible its newest backup."""
    own = own_files(history, everything)
    return next((name for name in reversed(own) if name in history.backups), history.tip.name)


def selected_by(name: str, everything: Sequence[History]) -> list[History]:
    """Return the histories that a file can mean. A backup from before a fork means the side that
    still depends on it, if all others have a later one. The last file before an unconfirmed move
    means the history that ends with it."""
    including = [one for one in everything if any(file.name == name for file in one.files)]
    ending = [one for one in including if one.tip.name == name]
    if len(ending) == 1:
        return ending
    depending = [one for one in including if name in list(one.backups)[-1:]]
    return depending if len(depending) == 1 else including
