"""Bugs with which a message is sent twice, stranded or lost, or an agent runs twice."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_AGENTS: Final = "tests/unit/testing/test_mailbox_agents.py"
_FAILURES: Final = "tests/unit/testing/test_mailbox_failures.py"
_MAILBOXES: Final = "tests/unit/testing/test_mailboxes.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "received-message-stays-in-its-mailbox",
        "coord/core/mailboxes/receiving.py",
        "consume(ctx, tables.topics, subscription, offset)",
        "pass",
        f"{_MAILBOXES}::test_a_fork_keeps_what_was_sent_and_received",
    ),
    mutant(
        "message-of-a-cancelled-receive-is-lost",
        "agentnode/handler/messages.py",
        "await _give_back(run, slot, entry)",
        "pass",
        f"{_MAILBOXES}::test_a_message_that_a_cancelled_call_took_is_not_lost",
    ),
    mutant(
        "restart-loses-the-signal-of-a-cancelled-wait",
        "coord/core/mailboxes/restart.py",
        "if number and str(number) in unobserved:",
        "if False:",
        f"{_AGENTS}::test_a_restart_keeps_the_signal_that_a_cancelled_wait_took",
    ),
    mutant(
        "commit-overtakes-a-send",
        "agentnode/handler/messages.py",
        "await asyncio.wait(run.commands)",
        "break",
        f"{_MAILBOXES}::test_the_end_of_a_handler_waits_for_sends_in_asyncio_tasks",
    ),
    mutant(
        "message-is-stranded-when-its-agent-ends",
        "coord/core/tasks/mail.py",
        "self.news.append((namespace, mailbox_in(key)))",
        "pass",
        f"{_AGENTS}::test_a_message_that_arrives_as_the_agent_ends_starts_another",
    ),
    mutant(
        "retried-instance-overwrites-newer-state",
        "coord/core/mailboxes/succession.py",
        "resumes = len(letters) == len(own) and version == current_version(tables, name)",
        "resumes = len(letters) == len(own)",
        f"{_FAILURES}::test_a_retry_after_newer_state_hands_its_message_over",
    ),
    mutant(
        "two-instances-of-an-agent-run",
        "coord/core/mailboxes/waking.py",
        "concurrency_limit=1,",
        "concurrency_limit=2,",
        f"{_AGENTS}::test_a_retried_instance_waits_for_the_current_one",
    ),
    mutant(
        "commit-acknowledges-a-lost-delivery",
        "coord/core/mailboxes/hooks.py",
        "if pending is not None and 0 < pending.token == ack.token:",
        "if subscription is not None:",
        f"{_MAILBOXES}::test_a_commit_that_has_lost_its_delivery_publishes_nothing",
    ),
)
