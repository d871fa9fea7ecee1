"""The key-value domain, with the semantics of etcd v3's KV service."""

from __future__ import annotations

from typing import Final

from coord.core.domain import Chore, always, domain_of_tables
from coord.core.kv.access import ACCESS
from coord.core.kv.bounds import BOUNDS
from coord.core.kv.commands import KvCompact, KvDelete, KvPut, KvTxn
from coord.core.kv.cost import COSTS
from coord.core.kv.digests import DIGESTS
from coord.core.kv.growth import txn_grows
from coord.core.kv.handlers import change_keys, check, is_untidy, make_tables, rebuild, tidy
from coord.core.kv.replies import REPLIES
from coord.core.kv.sentences import EARLIER, SENTENCES
from coord.core.kv.sizes import tables_size

KV: Final = domain_of_tables(
    "kv",
    tables=make_tables,
    handlers={
        KvPut: change_keys,
        KvDelete: change_keys,
        KvTxn: change_keys,
        KvCompact: change_keys,
    },
    access=ACCESS,
    bounds=BOUNDS,
    digests=DIGESTS,
    rebuild=rebuild,
    sentences=SENTENCES,
    earlier=EARLIER,
    check=check,
    size=tables_size,
    replies=REPLIES,
    costs=COSTS,
    grows={KvPut: always, KvTxn: txn_grows},
    chore=Chore(1, is_untidy, tidy),
)
