"""Recipes for keys, locks, blobs, erasure, users and the cluster's settings."""

from hashlib import sha256

from coord.core.erasure.kinds import KEYS, KINDS, RUNS
from coord.core.erasure.state import key_text
from coord.core.locks import state as locks
from tests.support.request_mix.draws import recipe

_FILE = b"contents"
_DIGEST = sha256(_FILE).hexdigest()


def _key(d):
    return d.one(b"x", b"x/1", b"y/1")


def _grant(d, table="locks"):
    lock = d.row(table)
    if lock.session_id in d.tables["sessions"]:
        d.session_id = lock.session_id
    return {"name": lock.name[1], "fencing_token": lock.token}


@recipe("keys", 3)
def kv_put(d):
    return {"key": _key(d), "value": d.value(), **d.some(0.3, lease=d.one(1, 2), prev_kv=True)}


@recipe("keys")
def kv_delete(d):
    return {"key": _key(d), **d.some(0.3, range_end=b"z", prev_kv=True)}


@recipe("keys", 2)
def kv_txn(d):
    read = {"key": b"x", "range_end": b"z"}
    ops = {"request_put": kv_put(d), "request_delete_range": kv_delete(d), "request_range": read}
    compare = {"key": _key(d), **d.one({"version": 1}, {"target": "VALUE", "value": d.value()})}
    return {"compare": [compare], "success": [d.either(**ops)], "failure": [d.either(**ops)]}


@recipe("keys")
def kv_compact(d):
    return {"revision": d.one(1, 2, 5, d.state.revision)}


@recipe("keys", 2)
def grant_lease(d):
    return {"TTL": d.one(5, 600), "ID": d.one(0, 1, 2)}


@recipe("keys")
def renew_lease(d):
    return {"ID": d.one(1, 2)}


@recipe("keys")
def revoke_lease(d):
    return {"ID": d.one(1, 2)}


@recipe("keys blobs", 2)
def fenced_txn(d):
    fence = d.lease() if d.chance(0.7) else _grant(d)
    return {"fences": [fence], "txn": kv_txn(d), **d.some(0.4, own=["x/"], disown=["y/"])}


@recipe("locks", 3)
def acquire_lock(d):
    return {"name": d.word(), "holder": d.word(), **d.some(0.6, ttl_ms=d.ms(), wait_ms=d.ms())}


@recipe("locks", 2)
def release_lock(d):
    return _grant(d, d.one("locks", "lock_shares"))


@recipe("locks")
def refresh_lock(d):
    return _grant(d)


@recipe("locks", 5)
def join_lock(d):
    kind = d.one(*locks.KINDS)
    limit = 2 if kind in (locks.SEMAPHORE, locks.BARRIER) else 0
    return acquire_lock(d) | {"kind": kind, "permits": 1, "limit": limit}


@recipe("locks", 2)
def leave_lock(d):
    fields = {"name": d.word(), "holder": d.word(), "release": d.chance(0.7)}
    return {"kind": d.one(*locks.KINDS), **fields}


@recipe("locks", 2)
def set_lock_value(d):
    return _grant(d, d.one("locks", "lock_shares")) | {"value": b"v"}


@recipe("blobs", 6, then="link_blobs complete_tasks")
def write_blob(d):
    target = d.either(name="x/1", queue=d.queue(), definition="x", topic="x", board="x")
    if d.chance(0.5):
        target = {"task_id": d.lease()["task_id"]}
    return {"data": _FILE, "last": True, **target}


@recipe("blobs", 2)
def delete_blob(d):
    owned = {"task_id": d.task_id(), "name": d.one("payload", "result")}
    return d.one({"name": "x/1"}, {"upload": d.key("blob_contents")}, owned)


@recipe("blobs", 4)
def link_blobs(d):
    named = {
        "names": [_DIGEST],
        **d.one({}, d.either(source_task_id=d.task_id(), target_prefix="x/")),
    }
    return d.lease() | d.one(named, named, {"source_prefix": "x/"})


@recipe("purges", 6)
def erase(d):
    if d.chance(0.1):
        wipe = {"step": "wipe", **d.either(labels={"user": d.word()}, everything=True)}
        return d.one(wipe, {"step": "remove", "kind": KEYS, "keys": [key_text([b"x"])]})
    tables = d.state.parts["erasure"]
    names = ["tasks", "workflows"] if d.chance(0.6) else KINDS
    name = d.one(*[one for one in names if KINDS[one].table(tables).size])
    keys = [KINDS[name].text(key) for key in d.few(KINDS[name].table(tables))]
    step = d.one("cancel", "abort", "remove", "remove") if name in RUNS else "remove"
    return {"step": step, "kind": name, "keys": keys}


@recipe("purges")
def erase_runs(d):
    return d.either(task_id=d.task_id(), workflow_id=d.word())


@recipe("cluster")
def configure_history(d):
    return d.some(0.7, enabled=d.chance(0.5), retention_ms=86_400_000)


@recipe("cluster")
def set_queue_history(d):
    return {"queue": d.queue(), "enabled": d.chance(0.5)}


@recipe("cluster limits")
def set_cost_label(d):
    return {"label": "user", "enabled": d.chance(0.7)}


@recipe("cluster")
def set_quota(d):
    return {"limit_bytes": d.one(0, 1 << 20, 1 << 30)}


@recipe("cluster")
def set_disk_quota(d):
    return set_quota(d)


@recipe("cluster")
def set_idle_queue_retention(d):
    return {"retention_ms": d.one(0, 1_000, 5_000)}


@recipe("cluster")
def set_namespace_quota(d):
    return {"namespace": d.one("", "team"), "limit_tasks": d.one(0, 10, 1_000)}


@recipe("cluster")
def raise_level(d):
    return {"level": d.state.level}  # the trial chooses the moment of a real raise


@recipe("cluster")
def record_backup(d):
    return {"revision": d.state.revision, "created_unix_ms": d.state.wall_ms, "node_id": "n1"}


@recipe("cluster")
def confirm_move(d):
    return {}


@recipe("cluster")
def resume_cluster(d):
    return {}


@recipe("users", 2)
def put_user(d):
    binding = {"role": d.one("admin", "admin", "worker", d.word()), "namespace": "*"}
    return {"name": d.word(), "bindings": [binding], "disabled": d.chance(0.1)}


@recipe("users")
def delete_user(d):
    return {"name": d.word()}


@recipe("users")
def put_role(d):
    return {"name": d.word(), "rules": [{"verb": d.one("submit", "work"), "thing": "queue"}]}


@recipe("users")
def delete_role(d):
    return {"name": d.word()}


@recipe("users", 2)
def create_token(d):
    owner = d.lease() if d.chance(0.4) else d.either(user=d.word(), node_id="n4")
    return {"secret_hash": d.random.randbytes(32), "ttl_ms": d.ms(), **owner}


@recipe("users")
def revoke_token(d):
    return {"id": f"k{d.key('tokens')}"}


@recipe("users", 0.5)
def revoke_certificate(d):
    return {"serial": d.one("0a", "0b"), "until_unix_ms": d.state.wall_ms + d.ms()}
