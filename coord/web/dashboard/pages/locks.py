"""Locks, semaphores, elections, groups and barriers, with their holders and waiters. Also leases on
keys, and the watchers of each node."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Final, NamedTuple

from coord.client import LockExplanation, LockHolder, LockInfo, LockWaiter, WaitLink
from coord.client.holdings.listing import list_holdings
from coord.client.primitives.listing import Primitive
from coord.web.dashboard import subjects
from coord.web.dashboard.explain import holder_chains, release_remedy
from coord.web.dashboard.guard import require_seen
from coord.web.dashboard.links import Link
from coord.web.dashboard.reading import optional, paged
from coord.web.dashboard.section import Section
from coord.web.dashboard.visit import BadInput, Visit

section = Section()

_LISTED: Final = 50
_LISTED_HOLDINGS: Final = 200
_SHOWN_BLOCKERS: Final = 5
_OTHER_BRANCHES: Final = "The cluster fails one of these waits once no branch can proceed."
_SEVERAL_TASKS: Final = "If a session runs several tasks, the cycle can still resolve itself."


class Kind(NamedTuple):
    """The words of one kind. `command` creates an example."""

    name: str
    holder: str
    waiter: str
    command: str

    @property
    def plural(self) -> str:
        return f"{self.name}s"


_KINDS: Final = {
    kind.name: kind
    for kind in (
        Kind("lock", "Holder", "Waiter", "coord lock acquire deploy"),
        Kind("semaphore", "Holder", "Waiter", "coord semaphore acquire gpus --limit 4"),
        Kind("election", "Leader", "Candidate", "coord election campaign scheduler"),
        Kind("group", "Member", "", "coord group join search --value 10.0.0.1:8080"),
        Kind("barrier", "", "Waiter", "coord barrier wait ready --parties 2"),
    )
}


@section.page("locks", title="Locks", refresh_ms=3_000)
async def locks(visit: Visit) -> dict[str, object]:
    kind, prefix, after = _kind(visit), visit.text("prefix"), visit.text("after")
    found = await optional(_part(visit, kind).list(prefix, _LISTED + 1, after))
    denied, found = found is None, found or []
    query = {"kind": visit.text("kind"), "prefix": prefix}
    more = len(found) > _LISTED
    is_front = kind.name == "lock" and not (prefix or after)
    holdings = (await optional(list_holdings(visit.client)) if is_front else None) or []
    return {
        "holdings": holdings[:_LISTED_HOLDINGS],
        "holding_count": len(holdings),
        "title": kind.plural.capitalize(),
        "tabs": _tabs(visit, kind.plural),
        "kind": kind,
        "locks": found[:_LISTED],
        "prefix": prefix,
        "denied": denied,
        "next_url": visit.url("locks", **query, after=found[_LISTED - 1].name) if more else "",
        "first_url": visit.url("locks", **query) if after else "",
    }


@section.page("lock", title="Lock", nav="locks", refresh_ms=3_000)
async def lock(visit: Visit) -> dict[str, object]:
    kind, name = _kind(visit), visit.required("name")
    info = await _part(visit, kind).get(name)
    why = None
    if info is not None and info.held and info.waiters:
        why = await optional(visit.client.locks.explain(name, kind=kind.name))
        why = why or LockExplanation(info, (), complete=False)
    chain = await _chain(visit, why) if why is not None and why.lock.waiters else []
    if info is not None and not chain:
        chain = await holder_chains(visit, _holding_runs(info))
    return {"title": name, "kind": kind, "lock": info, "chain": chain}


@section.action("lock/release")
async def release(visit: Visit) -> str:
    """The token identifies the holder that the user saw, so a later one keeps the lock."""
    kind, name = _kind(visit), visit.required("name")
    await visit.client.locks.release_by_token(name, visit.number("token") or 0)
    return f"Released {kind.name} {name}."


@section.page("leases", title="Leases", nav="locks", refresh_ms=5_000)
async def leases(visit: Visit) -> dict[str, object]:
    client = visit.client.leases
    ids = await optional(client.list())
    shown, paging = paged(visit, "leases", ids or (), "{:x}".format)
    found = await asyncio.gather(*(optional(client.get(one, keys=True)) for one in shown))
    rows = [one for one in found if one is not None]
    return paging | {"tabs": _tabs(visit, "leases"), "leases": rows, "denied": ids is None}


@section.action("lease/revoke")
async def revoke(visit: Visit) -> str:
    lease_id = visit.number("id", low=-(2**63)) or 0
    # etcd's protocol has no conditional revocation, so this check is not atomic.
    if (found := await visit.client.leases.get(lease_id, keys=True)) is not None:
        require_seen(visit, subjects.lease(lease_id, found.keys))
    revoked = await visit.client.leases.revoke(lease_id)
    return f"Revoked lease {lease_id:x}." if revoked else f"Lease {lease_id:x} had already ended."


@section.page("watchers", title="Watchers", nav="locks", refresh_ms=5_000)
async def watchers(visit: Visit) -> dict[str, object]:
    status = await visit.client.cluster.status()
    return {"tabs": _tabs(visit, "watchers"), "members": status.members}


def _kind(visit: Visit) -> Kind:
    kind = _KINDS.get(visit.text("kind") or "lock")
    if kind is None:
        raise BadInput(f"The field “kind” must be one of {', '.join(_KINDS)}.")
    return kind


def _part(visit: Visit, kind: Kind) -> Primitive:
    part: Primitive = getattr(visit.client, kind.plural)
    return part


def _tabs(visit: Visit, current: str) -> list[tuple[str, str, bool]]:
    urls = {kind.plural: visit.url("locks", kind=name) for name, kind in _KINDS.items()}
    urls |= {page: visit.url(page) for page in ("leases", "watchers")}
    return [(name.capitalize(), url, name == current) for name, url in urls.items()]


def _holding_runs(info: LockInfo) -> list[str]:
    return [*dict.fromkeys(one.task_id for one in info.holders[:_SHOWN_BLOCKERS] if one.task_id)]


def _subject(one: LockHolder | LockWaiter | WaitLink) -> str:
    return f"Task {one.task_id}" if one.task_id else one.holder or f"Session {one.session_id}"


async def _chain(visit: Visit, why: LockExplanation) -> list[Link]:
    """Return the first waiter, followed by a deadlock cycle or else by the holders."""
    info, cycle = why.lock, why.cycle
    first = info.waiters[0]
    href = visit.url("task", id=first.task_id) if first.task_id else ""
    links = [Link(_subject(first), "It is next in line.", href)]
    if len(cycle) > 1:
        following = (*cycle[1:], cycle[0])
        links += [_in_cycle(visit, *pair) for pair in zip(cycle, following, strict=True)]
        caveat = _OTHER_BRANCHES if all(one.task_id for one in cycle) else _SEVERAL_TASKS
        return [*links[:-1], replace(links[-1], text=f"{links[-1].text} {caveat}")]
    for one in info.holders[:_SHOWN_BLOCKERS]:
        if one.task_id:
            continue
        what = f"{one.permits} of {info.limit} permits" if info.limit else f"the {info.kind}"
        until = "stops refreshing it" if one.remaining_ms else "loses its session"
        links.append(
            Link(
                _subject(one),
                f"It holds {what} until it releases its grant or {until}.",
                remedies=[release_remedy(info.kind, info.name, one)],
                root=True,
            )
        )
    return links + await holder_chains(visit, _holding_runs(info))


def _in_cycle(visit: Visit, link: WaitLink, following: WaitLink) -> Link:
    return Link(
        _subject(link),
        f"Deadlock cycle: {'it' if link.task_id else 'its session'} holds {link.kind} {link.name} "
        f"and waits for {following.kind} {following.name}.",
        visit.url("lock", kind=link.kind, name=link.name),
        [release_remedy(link.kind, link.name, link)],
        tone="bad",
    )
