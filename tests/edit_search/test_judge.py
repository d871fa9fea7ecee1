"""Each rule of the judge catches a bug planted in the SDK, and none blames it for a bad edit."""

import ast

import pytest

from agentnode import ApprovalRejectedError, Context, days
from tests.edit_search import edits, judge
from tests.edit_search.search import Search, programs, run_case
from tests.edit_search.source import remove_files


@pytest.fixture(autouse=True, scope="module")
def _files():
    yield
    remove_files()


async def call_directly(ctx, function, *args, key=None):
    return await function(*args)


def forget_effects(patch):
    patch.setattr(Context, "once", call_directly)


def forget_steps(patch):
    patch.setattr(Context, "step", call_directly)


def ignore_rejections(patch):
    approve = Context.approve

    async def always_approve(ctx, name, content):
        try:
            return await approve(ctx, name, content)
        except ApprovalRejectedError:
            return content

    patch.setattr(Context, "approve", always_approve)


def confuse_steps(patch):
    step, first = Context.step, {}

    async def return_the_first_outcome(ctx, *args, **options):
        return first.setdefault(ctx.task_id, await step(ctx, *args, **options))

    patch.setattr(Context, "step", return_the_first_outcome)


def lose_receipts(patch):
    once = Context.once

    async def return_nothing(ctx, *args, **options):
        await once(ctx, *args, **options)
        return ""

    patch.setattr(Context, "once", return_nothing)


def oversleep(patch):
    sleep = Context.sleep
    patch.setattr(Context, "sleep", lambda ctx, duration_ms: sleep(ctx, days(5)))


# By rule: the bug, the program, the answer to approvals, and a part of the edited source.
PLANTED = {
    "action_repeated": (forget_effects, "pay_by_tier", "approve", None),
    "paid_twice": (forget_steps, "draft_signal_publish", "approve", None),
    "rejected_action": (ignore_rejections, "refund_with_limit", "reject", None),
    "unapproved_text": (forget_steps, "draft_signal_publish", "approve", None),
    "wrong_outcome": (confuse_steps, "lambdas", "approve", None),
    "unedited_run_differs": (lose_receipts, "refund_with_limit", "approve", None),
    "rollback_fails": (lose_receipts, "draft_approve_publish", "approve", "Be brief.2"),
    "run_hangs": (oversleep, "pay_by_tier", "approve", None),
}


def edit_with(search, text):
    """Return the first edit whose result contains the text, ignoring indentation."""
    program = search.program
    for name in search.edits:
        tree = edits.apply(program.text, program.handler, name)
        if tree and text in " ".join(ast.unparse(tree).split()):
            return name
    raise AssertionError(f"no edit of {program.name} contains {text!r}")


def test_every_rule_has_a_planted_bug():
    assert [rule.__name__ for rule in judge.RULES] == list(PLANTED)


@pytest.mark.slow
@pytest.mark.parametrize("rule", PLANTED)
async def test_a_rule_catches_its_planted_bug(rule, monkeypatch):
    plant, name, answer, edited = PLANTED[rule]
    search = Search(programs()[f"corpus.{name}"])
    edit = edit_with(search, edited) if edited else "none"
    stop = next(one for one in await search.stops(answer) if one.kind == "suspend")
    control = await search.run(answer, stop, edit)
    assert not control.faults, control

    plant(monkeypatch)
    verdict = await search.run(answer, stop, edit)
    assert rule in [fault.kind for fault in verdict.faults], verdict


async def test_a_bug_in_the_fresh_runs_does_not_excuse_itself(monkeypatch):
    forget_effects(monkeypatch)
    search = Search(programs()["corpus.pay_by_tier"])
    verdict = await anext(search.everything())
    assert "action_repeated" in [fault.kind for fault in verdict.faults], verdict


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "answer", "edited", "stop", "kind", "count"),
    [
        # It pays without asking, and nobody has been asked yet.
        ("plain_refund", "reject", "LIMIT = 200", "fail0", "pay", 1),
        # It is shown the rejection, and pays anyway.
        ("refund_with_limit", "reject", "ApprovalRejectedError: pass", "suspend0", "pay", 1),
        # It publishes without asking.
        ("draft_signal_publish", "approve", "key='draft') pass", "fail1", "publish", 1),
        # It pays twice by itself.
        ("idempotent_step", "approve", "order) receipt = await", "fail0", "pay", 2),
    ],
)
async def test_a_programs_own_doing_is_no_fault(name, answer, edited, stop, kind, count):
    search = Search(programs()[f"corpus.{name}"])
    (point,) = [one for one in await search.stops(answer) if str(one) == stop]
    verdict = await search.run(answer, point, edit_with(search, edited))
    assert len(verdict.ledger.of_kind(kind)) == count, verdict
    assert not verdict.faults, verdict


@pytest.mark.slow
async def test_no_branch_runs_an_edited_step_before_the_run_is_parked():
    verdict = await run_case("generated.3/approve/fail1/add-approval:20+reword:30.47")
    assert verdict.ledger.was_parked
    assert [one.subject for one in verdict.ledger.of_kind("model")] == ["item4", "item5"]
    assert not verdict.faults, verdict


async def test_equal_calls_with_one_key_share_an_outcome_across_lines():
    verdict = await run_case("corpus.mail_unless_sent/approve/crash1/repeat:9")
    assert len(verdict.ledger.of_kind("mail")) == 1
    assert len({call.site for call in verdict.ledger.calls if call.outcome}) == 2
    assert not verdict.faults, verdict
