"""Recipes for tasks: their attempts, journals, children, locks, limits and releases."""

from coord.common.journal_keys import PARKED_KEY
from coord.common.released_messages import CHANGED, STAYS, UNUSABLE
from coord.core.scheduling.default_pins import PINS_LABEL, RELEASE_LABEL
from coord.core.tasks.parking import parked_reason
from coord.core.tasks.records import serial_of
from coord.core.tasks.states import CANCELLED, DEAD
from tests.support.request_mix.draws import RELEASES, TYPES, recipe


def options(d):
    needs = d.some(0.4, "limits", limits={d.word(): 1}, fairness_key=d.word())
    needs |= d.some(0.1, "limits", resources={"gpu": 1}, affinity_key=d.word())
    if d.chance(0.25):
        needs |= {"concurrency_key": d.word(), "concurrency_limit": 1}
        needs |= d.some(0.5, concurrency_strategy=d.one(1, 2, 3, 4, 5))
    return {
        "max_attempts": d.one(1, 1, 3),
        "needs": needs or None,
        **d.some(0.3, retention_ms=d.ms(), labels={"user": d.word()}),
        **d.some(0.06, attempt_timeout_ms=d.ms(), total_timeout_ms=d.ms(), cache_ms=d.ms()),
        **d.some(
            0.5 if d.state.level > 12 else 0.02, "runs", clean_up_after_ms=d.one(0, 60_000, 600_000)
        ),
    }


def spec(d):
    return {"queue": d.queue(), "type": d.one(*TYPES), **options(d)}


def parent(d, may_clean_up=False):
    """Return a Parent, or None."""
    if not (d.chance(0.7, "runs") or d.chance(0.15)):
        return None
    blocks = list(d.tables["lock_blocks"])
    lease = d.lease([serial for serial, _ in blocks if d.chance(0.5)])
    if may_clean_up and d.chance(0.35):
        return {**lease, "cleanup": True}
    if d.chance(0.3):
        return lease | d.some(0.3, called=True, hedged=True)
    own = [block for serial, block in blocks if serial == serial_of(lease["task_id"])]
    return {**lease, "called": True, "awaited": True, "lock_blocks": own}


def _has_failed(task):
    return task.state in (DEAD, CANCELLED)


def _is_unfinished(task):
    return not task.finished


def _parents(d):
    return [link.parent for link in d.tables["children"].values() if d.chance(0.4)]


@recipe("work", 0.2)
def open_session(d):
    labels = {RELEASE_LABEL: d.one(*RELEASES), **d.some(0.8, **{PINS_LABEL: "1"})}
    return {
        "ttl_ms": d.one(60_000, 86_400_000, 86_400_000),
        "nonce": d.random.randbytes(16),
        "kind": "worker",
        "queues": ["q", "r"],
        "labels": labels if d.chance(1, "releases") or d.chance(0.3) else {},
    }


@recipe("work", 0.2)
def keep_alive(d):
    return {"session_id": d.session_id, **d.some(0.3, report={"stuck_task_ids": [d.task_id()]})}


@recipe("work", 0.2)
def close_session(d):
    return {"session_id": d.session_id}


@recipe("work", 9, then="claim_tasks fail_tasks exit_lock")
def submit_tasks(d):
    tasks = [
        spec(d) | {"payload": d.value()} | d.some(0.1, idempotency_key=d.word(), delay_ms=d.ms())
        for _ in range(d.one(1, 1, 1, 1, 2))
    ]
    if (tasks[0]["needs"] or {}).get("concurrency_key"):
        tasks[0] |= d.some(0.15, debounce_ms=d.ms())
    fields = d.some(0.3, "versions", version=d.one("1", "2")) | d.some(0.1, "limits", gang=True)
    return {"tasks": tasks, "parent": parent(d, len(tasks) == 1), **fields}


@recipe("work", 7, then="write_journal enter_lock receive_message")
def claim_tasks(d):
    lease = {"lease_ttl_ms": d.one(30_000, 3_600_000), "worker": "w", "journal_format": 4}
    return {"queues": ["q", "r"], "max_tasks": d.one(1, 3), **lease}


@recipe("work", 0.5)
def heartbeat_tasks(d):
    return {"items": [d.lease() | d.some(0.3, checkpoint=b"c", paused_ms=d.ms(), stop_error="e")]}


@recipe("work", 5)
def complete_tasks(d):
    lease = d.lease([one.serial for one in d.state.tasks.values() if one.flow and d.chance(0.7)])
    task = d.state.tasks.get(serial_of(lease["task_id"]))
    commit = d.some(0.2, "topics", messages=[{"topic": d.word(), "value": b"m"}])
    if task and task.flow:
        added = {"name": d.word(), "task": {"task": spec(d)}}
        commit |= d.some(0.4, facts={"ok": {"flag": d.chance(0.5)}}, items=[{"payload": b"1"}] * 3)
        commit |= d.some(0.1, children=[added], signals=[{"name": d.word(), "id": d.word()}])
    return {"items": [{**lease, "result": d.value(), "commit": commit or None}]}


@recipe("work", 3, then="move_runs resolve_task")
def fail_tasks(d):
    return {"items": [d.lease(_parents(d)) | {"error": "e"} | d.some(0.3, retryable=True)]}


@recipe("work", 1.5, then="move_runs resolve_task")
def release_tasks(d):
    noted = [at[0] for at, one in d.tables["journal"].items() if one.key.startswith(PARKED_KEY)]
    agents = [one.instance for one in d.tables["mailboxes"].values()]
    how = d.one(
        {"delay_ms": d.one(0, d.ms())},
        {"restart": {"state": d.value()}},
        {"reason": d.one(STAYS, UNUSABLE)},
        {"reason": d.one(CHANGED, CHANGED, "payload"), "rejected_by": d.word()},
        {"reason": "why", "rejected_by": d.word(), "cause": d.one("LOST_LOCK", "PAYLOAD")},
    )
    return {"items": [d.lease(noted + agents) | how]}


@recipe("work")
def cancel_task(d):
    return {"task_id": d.task_id(), "follow_replaced": d.chance(0.3)}


@recipe("work")
def retry_task(d):
    return {"task_id": d.task_id(_has_failed)}


@recipe("runs mailboxes", 3, then="complete_tasks erase")
def pause_task(d):
    if d.chance(0.4):
        paused = [f"t{serial}" for serial in d.state.task_tables.family.controls.pauses]
        return {"task_id": d.one(*paused, d.task_id()), "resume": True}
    return {"task_id": d.task_id(d.one(_is_unfinished, lambda task: task.lease))}


@recipe("runs", 2)
def retry_child(d):
    child = d.key("children")
    workflow, link = d.tables["workflows"].get(child), d.tables["children"][child]
    fields = d.lease([link.parent]) | d.some(0.3, handled=True, cancelled=True)
    return {**fields, "child_id": workflow.name[1] if workflow else f"t{child}"}


@recipe("runs", 5, then="submit_tasks start_workflow wait_task")
def enter_lock(d):
    fields = d.some(0.25, shared=True, wait_ms=d.one(0, d.ms()), survives_restore=True)
    return {"call": d.call("enter"), "name": d.word(), **fields}


@recipe("runs", 2)
def exit_lock(d):
    serial, block = d.key("lock_blocks")
    return {"call": d.call("exit", [serial]), "block": block}


@recipe("journals releases", 6, then="release_tasks fail_tasks write_journal")
def write_journal(d):
    if d.chance(0.2):
        return {"items": [d.recorded("effect") | {"state": d.one(3, 4)}]}
    if d.chance(0.25):
        return {"items": [d.call("effect\x1f") | {"state": 2} | d.some(0.5, repeatable=True)]}
    call = d.call(d.one("step\x1f", "step\x1f", PARKED_KEY))
    return {"items": [call | {"state": 1, "outcome": d.value()} | d.some(0.3, input=d.value())]}


@recipe("journals runs mailboxes", 2, then="decide_approval signal_task")
def wait_task(d):
    call = d.call("wait\x1f", [serial for serial, _ in d.tables["journal"]])
    serial = serial_of(call["task_id"])
    entries = [one for at, one in d.tables["journal"].items() if at[0] == serial]
    names = [f"$task:t{at}" for at, link in d.tables["children"].items() if link.parent == serial]
    names += [one.signal for one in entries if one.signal]
    if d.chance(0.3):
        call |= {"key": "", "journal_length": len(entries)}
    fields = d.some(0.5, timeout_ms=d.ms(), keep_concurrency=True)
    return {**call, "signals": d.few(sorted({d.word(), *names})), **fields}


@recipe("journals", 2)
def signal_task(d):
    signal = {"name": d.word(), "value": d.value(), "signal_id": str(d.random.randrange(9))}
    return {"task_id": d.task_id(_is_unfinished), **signal}


@recipe("journals runs")
def fork_task(d):
    return {"task_id": d.task_id(), "after": d.one(0, 0, 1, 2), **d.some(0.2, payload=d.value())}


@recipe("journals releases", 3)
def resolve_task(d):
    task = d.row("tasks", d.one(parked_reason, lambda task: task.journal_size))
    numbers = [number for serial, number in d.tables["journal"] if serial == task.serial]
    rerun = {"task_id": task.task_id, "rerun": True, "discard": d.few(numbers)}
    if task.finished:
        return {**rerun, "foreseen": "{}", "ended_revision": task.mod_revision}
    if parked_reason(task):
        return d.one(rerun, {"task_id": task.task_id}) | {"note": d.one(*numbers)}
    return {"task_id": task.task_id, "foreseen": "{}", "journal_length": len(numbers)}


@recipe("journals", 3, then="wait_task wait_task withdraw_approval")
def request_approval(d):
    fields = d.some(0.3, timeout_ms=d.ms())
    return {"call": d.call("approval"), "name": "x", "content": b"1", **fields}


@recipe("journals", 2)
def withdraw_approval(d):
    return {"call": d.recorded("approval"), "reopen": d.chance(0.3)}


@recipe("journals", 2)
def decide_approval(d):
    serial = d.one(*[at[0] for at, one in d.tables["journal"].items() if "approval" in one.key])
    return {"task_id": f"t{serial}", "name": "x", "approve": d.chance(0.5), "by": "ann"}


@recipe("purges")
def redrive_queue(d):
    return {"queue": d.queue()}


@recipe("limits")
def pause_queue(d):
    return {"queue": d.queue(), "paused": d.chance(0.3)}


@recipe("limits topics", 2)
def set_queue(d):
    fields = d.some(0.3, policy=d.one(1, 2), order=d.one(1, 2, 3), weights={d.word(): 2})
    fields |= d.some(0.1, quota_tasks=d.one(0, 9), retries_per_minute=1, ageing_ms=d.ms())
    return {"queue": d.queue(), **fields, **d.some(0.6, "topics", events_topic=d.word())}


@recipe("purges", 0.4)
def delete_queue(d):
    return {"queue": d.queue(), "force": d.chance(0.8), "limit": d.one(0, 1, 3)}


@recipe("purges", 3)
def bulk_tasks(d):
    action = d.one({"action": 1}, {"action": 2}, {"action": 3}, {"action": 4, "priority": 1})
    return {"ids": [f"t{at}" for at in d.few(d.state.tasks)], "revision": d.state.revision} | action


@recipe("purges", 0.5)
def clear_cache(d):
    return {"queue": d.queue(), **d.some(0.5, type=d.one(*TYPES))}


@recipe("limits")
def set_task_priority(d):
    return {"task_id": d.task_id(_is_unfinished), "priority": d.one(-1, 0, 5)}


@recipe("limits", 4)
def set_limit(d):
    rules = {
        "slots": d.one(1, 3),
        "rate": {"count": 2, "period_ms": d.ms()},
        "breaker": {
            "failures_permille": 500,
            "min_calls": 1,
            "open_ms": d.ms(),
            "window_ms": 9_000,
        },
    }
    budget = {"amount": 20, "period_ms": d.ms(), "hard": d.chance(0.3)}
    rules = d.one(d.some(0.6, **rules), {"budget": budget}) | d.some(0.5, by="user")
    return {"name": d.word(), "version": d.version(), **rules}


@recipe("limits", 0.5)
def delete_limit(d):
    return {"name": d.word()}


@recipe("limits")
def pause_limit(d):
    return {"name": d.word(), "for_ms": d.one(0, d.ms()), **d.some(0.3, key=d.word())}


@recipe("limits", 2)
def set_key_budget(d):
    return {"name": d.word(), "key": d.word(), **d.some(0.7, amount=5)}


@recipe("limits", 3, then="return_limit charge")
def take_limit(d):
    use = {"name": d.word(), "use": d.one(1, 2), "cost": 1, "for_request": d.chance(0.2)}
    return d.lease() | use | {"itemized": d.chance(0.5)}


@recipe("limits", 2)
def return_limit(d):
    return d.lease() | {"name": d.word(), "use": d.one(1, 2), "outcome": d.one(0, 1, 2)}


@recipe("limits", 2)
def charge(d):
    call = {"number": d.one(1, 2), "model": "m", "input_tokens": 5, "nano_usd": 7}
    paid = d.some(0.5, paid_uses=[d.one(1, 2)], paid_uses_version=d.one(1, 2))
    return d.lease() | {"charges": d.some(0.7, new={d.word(): d.one(1, 30)}, calls=[call]) | paid}


@recipe("limits versions releases", 2)
def set_worker(d):
    version = d.some(0.8, "versions", version=d.one("1", "2"))
    return {"types": d.one(TYPES, TYPES, TYPES[:1]), "resources": {"gpu": 2}, **version}


@recipe("limits")
def drain_worker(d):
    return {"session_id": d.key("workers"), "draining": d.chance(0.4)}


@recipe("versions", 2)
def set_deployment(d):
    return d.one({"unset": True}, {}, {}, {"share": 50}) | {"version": d.one("1", "2")}


@recipe("versions releases", 4, then="retry_task redrive_workflow")
def move_runs(d):
    if d.chance(0.4, "workflows"):
        run = {"workflow_id": d.row("workflows").name[1]}
    else:
        run = {"task_id": d.task_id(lambda task: _has_failed(task) or parked_reason(task))}
    if d.chance(0.6, "releases"):
        session = d.row("sessions", lambda one: one.session_id in d.tables["workers"])
        target = dict(session.labels).get(RELEASE_LABEL, RELEASES[0])
        return {"target": target, "park": True, **run}
    source, target = d.random.sample(("1", "2") if d.chance(0.8, "versions") else RELEASES, 2)
    return {"source": source, **d.some(0.7, target=target), **d.one(run, {})}


@recipe("releases", 0.4)
def retire_release(d):
    return {"release": d.one(*RELEASES), "undo": d.chance(0.5)}


@recipe("versions releases", 2)
def declare_task_types(d):
    binding = {
        "parameters": [{"name": "x"}, {"name": "y"}],
        "from_arguments": [{"option": "concurrency_key", "path": [{"names": ["y"]}]}],
    }
    types = [{"name": name, "options": options(d), **d.one(binding, {}, {})} for name in TYPES]
    version = d.some(0.5, "versions", version=d.one("1", "2"))
    return {"queue": d.queue(), "fingerprint": d.word(), "types": d.few(types), **version}
