"""The audit log. This process recomputes the hash chain of every record that it reads."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from typing import Final

from coord.client import AuditRecord
from coord.web.dashboard.section import Section
from coord.web.dashboard.visit import Visit

section = Section()

_LISTED: Final = 50
_SCANNED: Final = 2_000  # records for one page, unless the user asks for all


@dataclass(slots=True)
class Scan:
    """Consecutive records from `first` to `last`. `broken` has the first ones that do not follow
    from their predecessors, and `found` the newest that match the filter."""

    first: int = 0
    last: int = 0
    hash: bytes = b""
    broken: list[int] = field(default_factory=list)
    found: deque[AuditRecord] = field(default_factory=lambda: deque(maxlen=_LISTED + 1))

    def verify(self, record: AuditRecord, previous_hash: bytes) -> None:
        """Add the next record. `previous_hash` counts only for the first one."""
        if not self.first:
            self.first, self.last, self.hash = record.number, record.number - 1, previous_hash
        is_intact = record.number == self.last + 1 and record.follows(self.hash)
        if not is_intact and len(self.broken) < _LISTED:
            self.broken.append(record.number)
        self.last, self.hash = record.number, record.hash


@section.page("audit", title="Audit log", refresh_ms=0)
async def audit(visit: Visit) -> dict[str, object]:
    search, outcome, before = visit.text("search"), visit.text("outcome"), visit.number("before")
    start = await visit.client.auth.audit(limit=1)
    oldest = start.records[0].number if start.records else 0
    end = min(before or 2**63, start.last_number + 1)
    everything = visit.text("verify") == "all"
    after, scan = 0 if everything else max(0, end - 1 - _SCANNED), Scan()
    while after + 1 < end:
        page = await visit.client.auth.audit(after=after)
        for record in page.records:
            if record.number < end:
                scan.verify(record, page.previous_hash)
                if _matches(record, search.casefold(), outcome):
                    scan.found.append(record)
        if not page.more or not page.records:
            break
        after = page.records[-1].number
    records = list(reversed(scan.found))[:_LISTED]
    older = records[-1].number if len(scan.found) > _LISTED else scan.first
    query = {"search": search, "outcome": outcome}
    return query | {
        "records": records,
        "scan": scan,
        "oldest": oldest,
        "is_whole": scan.first <= oldest and not before,
        "next_url": visit.url("audit", **query, before=older) if older > oldest else "",
        "first_url": visit.url("audit", **query) if before else "",
    }


def _matches(record: AuditRecord, search: str, outcome: str) -> bool:
    if outcome and (record.outcome == "done") != (outcome == "done"):
        return False
    texts = (record.user, record.principal, record.action, record.subject, record.outcome)
    return not search or any(search in text.casefold() for text in texts)
