"""The revision that a command prints when it deletes many things, so that they can be restored."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass

from coord.cli.exits import CommandError
from coord.cli.output import Output, note
from coord.cli.remote import Remote
lazy from coord.client import Client, CoordError


@dataclass(slots=True)
class Deletion:
    """The command has changed nothing before the log entry that contains `revision`."""

    revision: int
    noun: str
    has_begun: bool = False

    @property
    def if_unfinished(self) -> str:
        """What to print if the command fails or is interrupted."""
        return f"the {self.noun} may have begun at revision {self.revision}"

    def applied_at(self, revision: int) -> None:
        """Record the revision of a request that deleted something. Only the first one counts."""
        if not self.has_begun:
            self.revision, self.has_begun = revision or self.revision, True

    def report(self, out: Output, line: str, **document: object) -> None:
        """Print the command's result with the revision."""
        if out.is_json:
            out.json({**document, "revision": self.revision})
        else:
            out.line(line)
            self.show(out)

    def show(self, out: Output) -> None:
        """Print the revision on standard error, because scripts parse the standard output."""
        out.flush()
        note(f"the {self.noun} began at revision {self.revision}")


@asynccontextmanager
async def deleting(cli: Remote, client: Client, noun: str = "deletion") -> AsyncIterator[Deletion]:
    """Wrap the first writes of a client. If they stop halfway, the error has the revision.

    A response's header can have a later revision than its request, for example after a retry. So
    the default is the revision after the session's ID, which is the revision that opened it. This
    needs no permission and no additional request."""
    deletion = Deletion(await client.open_session() + 1, noun)
    try:
        yield deletion
    except asyncio.CancelledError:
        note(deletion.if_unfinished)
        raise
    except (CoordError, CommandError) as error:
        is_rejected = isinstance(error, CoordError) and error.definite and not error.retryable
        if deletion.has_begun or not is_rejected:
            cli.error_note = deletion.if_unfinished
        raise
