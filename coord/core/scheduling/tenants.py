"""Fairness between the tenants of a queue: start-time fair queueing (Goyal, Vin, Cheng, 1996).

Each tenant has an account. Handing out a task raises it by the task's charge divided by the
tenant's weight, and among equal priorities the tenant with the lowest account is next. The *floor*
of a queue is the highest account that was lowest when a task was handed out. A tenant that has had
no ready task starts at the floor or at its own account, whichever is higher: nobody saves up turns
while idle, and nobody loses a debt by being idle for a moment.

Tasks without a fairness key belong to the tenant "". A queue has accounts only once somebody uses a
fairness key or a weight.

A queue charges each task alike, or the time that it takes, or the tokens. Time and tokens are not
known when a task is handed out, so its tenant is charged what its last one did take, and the
difference when the lease ends."""

from __future__ import annotations

from collections.abc import Callable
from enum import IntEnum
from heapq import nlargest, nsmallest
from typing import Final

from coord.common.records import dataclass
from coord.core.base.names import Name, name_in_row, name_row
from coord.core.base.sorted_keys import SortedKeys
from coord.core.base.table import GivenRow, Row, Table

STRIDE: Final = 1 << 32  # what a task raises an account by, at weight 1
TASK: Final = 1_000  # so many milliseconds or tokens count as much as a task that is just counted
DEFAULT_WEIGHT: Final = 1
MAX_WEIGHT: Final = 1_000
_SETTLED_AT_ONCE: Final = 2

AccountKey = tuple[Name, str]  # queue, tenant


class FairnessCharge(IntEnum):
    """What tenants are charged for. The numbers are those of coord.v1.FairnessCharge, and they are
    stored."""

    COUNT = 1  # tasks
    TIME = 2  # milliseconds under a lease
    TOKENS = 3  # what workers say that they did take of "tokens"


BY_COUNT: Final = int(FairnessCharge.COUNT)


@dataclass(slots=True)
class Account:
    """`passed` only grows, except when the weight changes or an estimate was too high. `last`: what
    its last task did take, as far as that is known; 0: not yet."""

    queue: Name
    tenant: str
    passed: int
    weight: int = DEFAULT_WEIGHT
    last: int = 0


def encode_account(_: AccountKey, account: Account) -> Row:
    """The row of an account. Rows hold 64 bits, which are used up after 4 billion tasks."""
    passed = divmod(account.passed, STRIDE)
    return (name_row(account.queue), account.tenant, *passed, account.weight, account.last)


def decode_account(row: GivenRow) -> tuple[AccountKey, Account]:
    """The account in a row, and its key."""
    queue, tenant, turns, rest, weight, last = row
    account = Account(name_in_row(queue), tenant, turns * STRIDE + rest, weight, last)
    return (account.queue, tenant), account


def encode_floor(queue: Name, floor: int) -> Row:
    """The row of the floor of a queue."""
    return (name_row(queue), *divmod(floor, STRIDE))


def decode_floor(row: GivenRow) -> tuple[Name, int]:
    """The floor in a row, and its queue."""
    queue, turns, rest = row
    return name_in_row(queue), turns * STRIDE + rest


class Tenants:
    """The accounts of one queue."""

    __slots__ = ("_accounts", "_floors", "_idle", "_queue", "_table")

    def __init__(
        self, queue: Name, accounts: Table[AccountKey, Account], floors: Table[Name, int]
    ) -> None:
        self._queue = queue
        self._table = accounts
        self._floors = floors
        # ---- derived
        self._accounts: dict[str, Account] = {}
        # (passed, tenant) of accounts without ready tasks that may go once the floor has reached
        # them: nobody could tell them from new ones then.
        self._idle: SortedKeys[tuple[int, str]] = SortedKeys()

    def __len__(self) -> int:
        return len(self._accounts)

    @property
    def weighted(self) -> int:
        """The number of tenants with a weight of their own, provided that no task is ready."""
        return len(self._accounts) - len(self._idle)

    @property
    def floor(self) -> int:
        """See the module."""
        return self._floors.get(self._queue) or 0

    def get(self, tenant: str) -> Account | None:
        """The account of a tenant, if it has one."""
        return self._accounts.get(tenant)

    def passed(self, tenant: str) -> int:
        """Return how far the account of a tenant with ready tasks is."""
        account = self._accounts.get(tenant)
        return 0 if account is None else account.passed

    def arrive(self, tenant: str) -> None:
        """A tenant that had no ready task has one now."""
        floor, account = self.floor, self._accounts.get(tenant)
        if account is None:
            self._open(tenant, floor, DEFAULT_WEIGHT)
            return
        self._idle_no_more(account)
        if account.passed < floor:
            self._table.edit((self._queue, tenant)).passed = floor

    def depart(self, tenant: str) -> None:
        """A tenant has no ready task any more."""
        account = self._accounts.get(tenant)
        if account is not None and account.weight == DEFAULT_WEIGHT:
            self._idle.add((account.passed, tenant))

    def rest(self) -> None:
        """The queue has no ready task any more: whoever comes next starts level with the others."""
        if len(self._idle):
            top = self._idle.last()[0]
            if top > self.floor:
                self._set_floor(top)

    def charge(self, tenant: str, charged_by: int) -> int:
        """Charge a tenant with ready tasks for one that is handed out. Return the charge if it is
        an estimate, else 0. Without an account there is nobody to be compared with."""
        if tenant not in self._accounts:
            return 0
        account = self._table.edit((self._queue, tenant))
        if account.passed > self.floor:
            self._set_floor(account.passed)
        if charged_by == BY_COUNT:
            account.passed += STRIDE // account.weight
            return 0
        estimate = account.last or TASK
        account.passed += _rise(estimate, account.weight)
        return estimate

    def correct(self, tenant: str, estimate: int, charge: int, *, ready: bool) -> None:
        """Charge a tenant the difference to an estimate. `ready`: it has ready tasks."""
        if tenant not in self._accounts:  # closed meanwhile, because it was level with new ones
            if charge <= estimate:
                return
            self._open(tenant, self.floor, DEFAULT_WEIGHT)
        elif not ready:
            self._idle_no_more(self._accounts[tenant])
        account = self._table.edit((self._queue, tenant))
        rise = _rise(charge, account.weight) - _rise(estimate, account.weight)
        account.passed = max(0, account.passed + rise)
        account.last = max(1, charge)
        if not ready:
            self.depart(tenant)

    def level(self, at_most: int, is_present: Callable[[str], bool]) -> list[str]:
        """Put tenants that are ahead on the floor, the furthest first, and return them. What they
        are ahead by was charged for something else than what is charged from now on."""
        floor = self.floor
        ahead = [(one.passed, one.tenant) for one in self._accounts.values() if one.passed > floor]
        levelled = [tenant for _, tenant in nlargest(at_most, ahead)]
        for tenant in levelled:
            ready = is_present(tenant)
            if not ready:
                self._idle_no_more(self._accounts[tenant])
            account = self._table.edit((self._queue, tenant))
            account.passed, account.last = floor, 0
            if not ready:
                self.depart(tenant)
        return levelled

    def settle(self) -> None:
        """Close some of the accounts that are as good as new: as many as can be opened
        meanwhile."""
        floor = self.floor
        for _ in range(_SETTLED_AT_ONCE):
            if not len(self._idle) or self._idle.first()[0] > floor:
                return
            tenant = self._idle.pop_first()[1]
            del self._accounts[tenant]
            self._table.remove((self._queue, tenant))
        if not self._accounts and floor:
            self._floors.remove(self._queue)

    def set_weight(self, tenant: str, weight: int, *, ready: bool) -> None:
        """Give a tenant another weight. What it is ahead of the floor is rescaled, so that the new
        weight holds for its standing backlog too. `ready`: it has ready tasks."""
        account, floor = self._accounts.get(tenant), self.floor
        if account is None:
            self._open(tenant, floor, weight)
            if not ready:
                self.depart(tenant)
            return
        if not ready:
            self._idle_no_more(account)
        account = self._table.edit((self._queue, tenant))
        if account.passed > floor:
            account.passed = floor + (account.passed - floor) * account.weight // weight
        account.weight = weight
        if not ready:
            self.depart(tenant)

    def load(self, account: Account) -> None:
        """Take an account of a restored state."""
        self._accounts[account.tenant] = account

    def depart_all_but(self, is_present: Callable[[str], bool]) -> None:
        """Note who has no ready tasks in a restored state."""
        for tenant in self._accounts:
            if not is_present(tenant):
                self.depart(tenant)

    def clear(self, at_most: int) -> int:
        """Close so many accounts at most, because the queue goes; return how many are left."""
        for tenant in nsmallest(at_most, self._accounts):
            account = self._table.remove((self._queue, tenant))
            del self._accounts[tenant]
            self._idle_no_more(account)
        if not self._accounts and self._queue in self._floors:
            self._floors.remove(self._queue)
        return len(self._accounts)

    def _open(self, tenant: str, passed: int, weight: int) -> None:
        account = Account(self._queue, tenant, passed, weight)
        self._table.insert((self._queue, tenant), account)
        self._accounts[tenant] = account

    def _idle_no_more(self, account: Account) -> None:
        if account.weight == DEFAULT_WEIGHT:
            self._idle.remove((account.passed, account.tenant))

    def _set_floor(self, floor: int) -> None:
        if self._queue in self._floors:
            self._floors.replace(self._queue, floor)
        else:
            self._floors.insert(self._queue, floor)


def _rise(charge: int, weight: int) -> int:
    """Return what a charge of time or tokens raises an account by."""
    return charge * STRIDE // (TASK * weight)
