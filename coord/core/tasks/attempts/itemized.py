"""What the `ctx.limit` blocks of a task cost if its lease ends while they are open.

The totals in a report of charges do not say which block has charged them. So a worker takes the
limit of a block as an *itemized* use, and its reports list the uses that have *paid*: they have
charged the budget, or have done nothing that costs money. The list can also shrink, as when a block
that has only replayed steps starts a new one, so it has a version.

When the lease ends, each unlisted use is charged its cost. A late report that lists the use takes
that charge back. A use that is not itemized is free once its task has charged the budget."""

from __future__ import annotations

from coord.core.base.context import Context
from coord.core.tasks.attempts.accounts import Accounts, has_budget
from coord.core.tasks.attempts.booking import Booking, assumed_estimate
from coord.core.tasks.attempts.reservations import ending_of_use, spending_of
from coord.core.tasks.attempts.spending import Charges, Itemized
from coord.core.tasks.records import Lease, Task
from coord.core.tasks.tables import TaskTables


def note_paid(accounts: Accounts, charges: Charges) -> None:
    """Apply the list in a report, unless a later one has overtaken it."""
    record, lease = accounts.lease.itemized or Itemized(), accounts.task.lease
    if charges.paid_uses_version <= record.version:
        return
    accounts.lease.itemized, listed = record, set(charges.paid_uses)
    held = {} if accounts.is_late or lease is None else lease.uses or {}
    record.version = charges.paid_uses_version
    record.paid = tuple(sorted(listed & {number for _, number in held}))
    for name, number, cost in record.assumed:
        if number in listed:
            accounts.refund(name, cost, record.ended_wall_ms)
            accounts.bookings.append(assumed_estimate(name, cost, record.ended_wall_ms, -1, number))
    record.assumed = tuple([one for one in record.assumed if one[1] not in listed])


def book_unpaid(ctx: Context, tables: TaskTables, task: Task, lease: Lease) -> list[Booking]:
    """Return the bookings for the uses that the end of a lease charges, and record those uses for
    a late report."""
    owed = [
        (name, number, ending_of_use(task, lease, name, number).charge_for(name, use.cost))
        for (name, number), use in sorted((lease.uses or {}).items())
        if use.is_itemized and has_budget(tables, task, name)
    ]
    if unpaid := tuple([one for one in owed if one[2]]):
        spending = spending_of(task).lease(task.token)
        record = spending.itemized = spending.itemized or Itemized()
        record.assumed, record.ended_wall_ms = unpaid, ctx.wall_ms
    return [assumed_estimate(name, cost, ctx.wall_ms, 1, number) for name, number, cost in unpaid]
