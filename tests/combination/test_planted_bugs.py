"""Every law catches a bug that is planted in the cluster or the SDK."""

import pkgutil
from dataclasses import replace
from uuid import uuid4

import pytest

from agentnode import days
from coord.core.base import legacy_messages
from coord.core.tasks.family import JobKind
from tests.combination.catalog import LAWS
from tests.combination.verdict import judge

LIFECYCLE = "coord.core.tasks.lifecycle"
FAMILY = "coord.core.tasks.family.Family"
CONTEXT = "agentnode.AsyncTaskContext"


def returns(value):
    return lambda original, *args, **kwargs: value


async def twice(original, *args, **kwargs):
    await original(*args, **kwargs)
    return await original(*args, **kwargs)


async def unrecorded(original, ctx, function, *args, **kwargs):
    return await function(*args)


def created_with(spec=None, **needs):
    def create(original, ctx, tables, queue, given, own, *rest):
        changed = replace(given, **spec or {}), own and own._replace(**needs)
        return original(ctx, tables, queue, *changed, *rest)

    return f"{LIFECYCLE}.admitting.create_task", create


def spares_children(original, family, kind, serial):
    return None if kind is JobKind.CANCEL else original(family, kind, serial)


async def leaks_a_child(original, ctx, function, *args):
    await ctx.start(function.options(delay_ms=days(1)), *args)
    return await original(ctx, function, *args)


# For each law: a case, a function of the product, and its replacement, which gets the original.
BUGS = {
    "nothing_of_a_run_acts_after_the_next_holder_has_begun": (
        "submit+cleanup+ordered+cancel",
        "coord.core.tasks.covering.keep_turns",
        returns(None),
    ),
    "no_turn_waits_for_a_long_delayed_child": (
        "submit+cleanup+key+crash",
        "coord.core.children.waiting.is_postponed",
        returns(False),
    ),
    "the_reason_for_a_cancellation_is_free_text": (
        "submit+cancel",
        "coord.core.tasks.queries.error_cause",
        lambda original, task: legacy_messages.error_cause(task.last_error),
    ),
    "a_block_without_a_charge_pays_its_cost": (
        "submit+requests+crash",
        "coord.client.limits.Limits.take",
        lambda original, *args, **options: original(*args, **options | {"itemized": False}),
    ),
    "a_paused_task_starts_nothing": (
        "submit+pause",
        "coord.core.children.controls.set_paused",
        returns(None),
    ),
    "a_cleanup_follows_the_end_of_its_run": (
        "submit+cleanup+cancel",
        "coord.core.tasks.controls.Controls.exit",
        lambda original, controls, serial, state: original(controls, serial, 4),
    ),
    "a_hard_budget_admits_no_request_once_it_is_spent": (
        "submit+cap+crash",
        "coord.core.tasks.attempts.hard_budgets.obstacle_to_request",
        returns(None),
    ),
    "exactly_the_unread_signals_are_reported": (
        "submit+approval+crash",
        "coord.core.explain.journal._unread",
        lambda original, tables, task, journal: dict.fromkeys(journal.approvals or (), 1),
    ),
    "a_transaction_commits_once": (
        "submit+transaction+crash",
        "coord.integrations.sql.transactions._Transaction._call",
        lambda original, *args: original(*args) and original(*args),
    ),
    "a_transcript_has_the_answers_in_order": (
        "chat+crash",
        "coord.integrations.chat.records.Records.turns",
        lambda original, records: sorted(original(records), key=lambda turn: turn.text),
    ),
    "an_answer_that_has_acted_is_not_regenerated": (
        "chat+effect+crash",
        "coord.integrations.chat.actions._action_in",
        lambda original, client, task_id, entry: original(client, task_id, entry._replace(state=1)),
    ),
    "each_model_call_is_recorded_once": (
        "submit+budget+crash",
        "coord.core.tasks.attempts.spending.Spending.count_calls",
        lambda original, *args: 2 * original(*args),
    ),
    "a_budget_has_spent_its_billed_and_unknown_requests": (
        "submit+requests+crash",
        "coord.core.tasks.attempts.requests._presume_unknown",
        returns(None),
    ),
    "every_order_is_answered": (
        "child+crash",
        f"{FAMILY}.child_ended",
        returns(None),
    ),
    "an_answer_matches_its_order": (
        "submit+cache+crash",
        "coord.core.tasks.cache.hits.digest_of_payload",
        returns(b"t"),
    ),
    "no_value_crosses_to_another_run": (
        "node+children+crash",
        "agentnode.TaskBoard.of_workflow",
        lambda original, board, workflow_id: original(board, "run-0"),
    ),
    "the_output_matches_the_result": (
        "submit+output+crash",
        f"{CONTEXT}.emit",
        lambda original, *args: original(*args) or original(*args),
    ),
    "an_outsider_reads_nothing": (
        "submit+access+crash",
        "coord.core.auth.authorize._check_needs",
        returns(None),
    ),
    "a_finished_step_does_not_run_again": ("submit+crash", f"{CONTEXT}.step", unrecorded),
    "a_task_has_no_more_attempts_than_declared": (
        "submit+retry",
        *created_with({"max_attempts": 3}),
    ),
    "an_effect_happens_once": ("submit+effect+crash", f"{CONTEXT}.once", unrecorded),
    "a_message_is_handled_once": ("submit+send+crash", f"{CONTEXT}.send", twice),
    "a_result_commits_its_messages_once": (
        "hedge+commit+purge",
        *created_with({"idempotency_key": ""}),  # by which the copies are recognized
    ),
    "a_board_update_applies_once": ("submit+board+crash", "agentnode.TaskBoard.update", twice),
    "a_key_has_no_more_holders_than_its_limit": (
        "submit+key+crash",
        *created_with(concurrency_limit=2),
    ),
    "runs_of_a_schedule_do_not_overlap": (
        "schedule+retry",
        f"{LIFECYCLE}.readmitting.exclusive_run",
        returns(None),
    ),
    "an_ordered_key_finishes_in_order": (
        "submit+ordered+crash",
        *created_with(concurrency_strategy=0),
    ),
    "a_new_task_supersedes_the_oldest": (
        "submit+supersede+crash",
        f"{LIFECYCLE}.creation.cancel",
        returns(None),
    ),
    "only_the_last_task_of_a_burst_runs": (
        "submit+debounce+crash",
        f"{LIFECYCLE}.creation.supersede",
        returns(None),
    ),
    "the_sum_of_charges_is_the_amount_spent": (
        "child+budget+crash",
        f"{LIFECYCLE}.inheriting.inherited_labels",
        returns({}),
    ),
    "tasks_start_no_faster_than_their_rate": ("submit+rate+crash", *created_with(demands=None)),
    "cancelled_work_stops": ("child+cancel", f"{FAMILY}.visit_children", spares_children),
    "a_finished_run_leaves_nothing_behind": (
        "submit+children+crash",
        f"{CONTEXT}.call",
        leaks_a_child,
    ),
    "a_run_stays_on_its_version": (
        "submit+children+versions+deploy",
        f"{LIFECYCLE}.inheriting.version_in",
        returns(""),
    ),
    "a_tenant_without_budget_starts_nothing": (
        "child+allowance+crash",
        f"{LIFECYCLE}.inheriting.inherited_labels",
        returns({}),
    ),
    "middleware_follows_each_run": (
        "submit+middleware+fork",
        "coord.core.journal.forking.only_baggage",
        returns(""),
    ),
    "a_subscriber_hears_of_each_approval_and_death_once": (
        "submit+events+retry",
        "coord.core.events.of_tasks.state_changed",
        returns(None),
    ),
    "a_step_is_tried_as_its_policy_says": (
        "submit+retrying+crash",
        "agentnode.replay.calls.tries.aside_key",
        lambda original, *args: original(*args) + uuid4().hex,  # a replay finds no earlier try
    ),
    "a_lock_protects_its_block": (
        "submit+lock+crash",
        "agentnode.handler.locks.enter_lock",
        lambda original, *args, **options: original(*args, **options | {"shared": True}),
    ),
    "files_follow_their_run": (
        "submit+workspace+crash",
        "agentnode.Context.restore_files",
        lambda original, ctx, root, files: ctx.snapshot_files(root),
    ),
    "a_changed_priority_applies": (
        "submit+key+priority+crash",
        "coord.client.tasks.tasks.Tasks.set_priority",
        lambda original, tasks, task_id, priority: original(tasks, task_id, -priority),
    ),
}


def test_every_law_has_a_planted_bug():
    assert BUGS.keys() == LAWS.keys()


@pytest.mark.slow
@pytest.mark.parametrize("law", BUGS)
async def test_a_law_catches_its_bug(law, monkeypatch):
    case, target, bug = BUGS[law]
    original = pkgutil.resolve_name(target)
    monkeypatch.setattr(target, lambda *args, **kwargs: bug(original, *args, **kwargs))
    monkeypatch.setattr("tests.combination.trial.check_state", lambda state: None)  # laws alone
    verdict = await judge(case)
    assert law in verdict.broken, verdict.report()


@pytest.mark.slow
async def test_a_worker_that_confirms_its_stop_too_early_is_caught(monkeypatch):
    monkeypatch.setattr("agentnode.base.work.activity.Activity.must_stop", lambda self: False)
    assert "was still stopping" in (await judge("submit+lock+revive")).report()


@pytest.mark.slow
async def test_a_lock_that_ignores_its_children_is_caught(monkeypatch):
    monkeypatch.setattr("agentnode.replay.calls.locks.Locks.numbers_around", lambda self: ())
    assert "had got the lock" in (await judge("submit+lock+cancel")).report()


@pytest.mark.slow
@pytest.mark.long
async def test_an_unread_signal_that_is_not_reported_is_caught(monkeypatch):
    monkeypatch.setattr("coord.core.explain.journal._unread", lambda *_: {})
    assert (
        "exactly_the_unread_signals_are_reported" in (await judge("submit+approval+crash")).broken
    )


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.parametrize("case", ["child+lock+middleware+restore", "submit+fork"])
async def test_a_parked_run_with_a_wrong_cause_is_caught(case, monkeypatch):
    """The operators of these cases decide by the cause, and not by the message."""
    assert (await judge(case)).passed
    monkeypatch.setattr("coord.core.tasks.queries.return_cause", lambda task: "NEW_CALL")
    assert "every_order_is_answered" in (await judge(case)).broken
