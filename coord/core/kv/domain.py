"""The key-value domain, with the semantics of etcd v3's KV service: the texts of its refusals, the
sizes of its replies and its background work. Some texts are etcd's
(api/v3rpc/rpctypes/error.go)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from coord.core.base.context import Context
from coord.core.base.limits import Limits
from coord.core.base.refusal import Metadata, Reason
from coord.core.base.replies import ReplyKind
from coord.core.base.sentences import Values
from coord.core.base.sizes import ITEM_BYTES
from coord.core.domain import Chore, Domain
from coord.core.kv import lease_commands, writes
from coord.core.kv.keys import KeyValue
from coord.core.kv.lease_commands import LeaseGranted, LeaseRenewed, LeaseRevoked, expire_lease
from coord.core.kv.leases import LEASE_TIMER
from coord.core.kv.reads import KvRangeReply
from coord.core.kv.store import KvStore
from coord.core.kv.transactions import TXN, KvTxnReply
from coord.core.kv.writes import KvDeleteReply, KvPutReply
from coord.core.state import State

_KEY_VALUE_BYTES: Final = 160

_ADVICE: Final = {
    "max_txn_rows": "name fewer keys, or do it in several requests",
    "max_range_keys": "set a limit and read page by page, at one revision",
    "max_answer_bytes": "set a smaller limit, or keys_only, and read page by page",
    "max_reply_bytes": "ask for fewer or smaller pairs, or leave out prev_kv",
}


def _compacted(values: Values) -> str:
    return "etcdserver: mvcc: required revision has been compacted"


def _in_future(values: Values) -> str:
    return "etcdserver: mvcc: required revision is a future revision"


def _lease_not_found(values: Values) -> str:
    return "etcdserver: requested lease not found"


def _lease_exists(values: Values) -> str:
    return "etcdserver: lease already exists"


def _key_not_found(values: Values) -> str:
    return "etcdserver: key not found"


def _too_large(values: Values) -> str:
    size, unit, limit, bound = values["size"], values["unit"], values["limit"], values["bound"]
    return (
        f"the request touches at least {size} {unit}; at most {limit} are allowed "
        f"({bound}): {_ADVICE[bound]}"
    )


def _with_advice(metadata: Metadata) -> Metadata:
    """Other domains use TOO_LARGE too, with their own sentence and without a `bound`."""
    advice = _ADVICE.get(dict(metadata).get("bound", ""))
    return metadata if advice is None else (("advice", advice), *metadata)


def _key_value_size(pair: KeyValue) -> int:
    return _KEY_VALUE_BYTES + len(pair.key) + len(pair.value)


def _put_size(reply: KvPutReply) -> int:
    return 0 if reply.prev_kv is None else ITEM_BYTES + _key_value_size(reply.prev_kv)


def _make_tables(limits: Limits, parts: Mapping[str, Any]) -> KvStore:
    """Return an empty key-value store. It does not depend on other domains."""
    return KvStore(limits)


def _is_untidy(tables: KvStore) -> bool:
    """Return whether compacted history is left to be removed. It can no longer be read."""
    return tables.history.untidy


def _tidy(ctx: Context, tables: KvStore, max_rows: int) -> int:
    """Remove up to `max_rows` rows of compacted history."""
    return tables.history.tidy(max_rows)


def _rebuild(ctx: Context, tables: KvStore) -> None:
    tables.rebuild()
    tables.leases.rebuild(ctx, tables.live)


def _size(tables: KvStore) -> int:
    return tables.size


def _check(state: State) -> None:
    state.kv.check(state.level)
    state.kv.leases.check(state.ctx, state.kv.live)


KV: Final = Domain(
    "kv",
    tables=_make_tables,
    commands=(*writes.COMMANDS, TXN, *lease_commands.COMMANDS),
    due={LEASE_TIMER: expire_lease},
    rebuild=_rebuild,
    check=_check,
    size=_size,
    sentences={
        Reason.REVISION_COMPACTED: _compacted,
        Reason.REVISION_IN_FUTURE: _in_future,
        Reason.LEASE_NOT_FOUND: _lease_not_found,
        Reason.LEASE_EXISTS: _lease_exists,
        Reason.KEY_NOT_FOUND: _key_not_found,
        Reason.TOO_LARGE: _too_large,
    },
    earlier={Reason.TOO_LARGE: _with_advice},
    replies={
        12: ReplyKind(KeyValue, _key_value_size, shared=True),
        13: ReplyKind(KvRangeReply),
        14: ReplyKind(KvPutReply, _put_size),
        15: ReplyKind(KvDeleteReply),
        16: ReplyKind(KvTxnReply),
        320: ReplyKind(LeaseGranted),
        321: ReplyKind(LeaseRenewed),
        322: ReplyKind(LeaseRevoked),
    },
    chore=Chore(1, _is_untidy, _tidy),
)
