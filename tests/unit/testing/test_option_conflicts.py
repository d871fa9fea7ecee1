"""Every conflict in task_options.toml is enforced where its task is declared or submitted."""

import re

import pytest

from agentnode import Agent, Context, Debounce, key
from agentnode.sdk.receipts import check_takes_event
from coord.client import Client, InvalidArgumentError, TaskSpec
from coord.common.task_options.table import CONFLICTS
from coord.integrations.chat.task import chat_task
from tests.support.rpc import local_node
from tests.support.virtual_time import on_virtual_time

KEYED = {"concurrency_key": "k", "concurrency_limit": 2}
SAMPLES = {
    "debounce": Debounce(key("value"), quiet_ms=1),
    **dict.fromkeys(["idempotency_key", "concurrency_key", "affinity_key"], "k"),
}


async def handler(ctx: Context, value: int = 0) -> None:
    pass


def task_with(options):
    return Agent().task()(handler).options(**options)


def subscribe(**options):
    return Agent().subscribe("t", subscription="s", **options)


DECLARED = {
    "@agent.task": lambda options: Agent().task(**options),
    "@agent.mailbox": lambda options: Agent().mailbox("m", **options),
    "@agent.subscribe": lambda options: subscribe(ordered=False, **options),
    "@agent.subscribe(ordered=True)": lambda options: subscribe(**options),
    "@chat_task": lambda options: chat_task(Agent(), conversations="c", **options),
    "@agent.schedule": lambda options: Agent().schedule("@daily", name="s")(task_with(options)),
    "ctx.call": lambda options: task_with(options).as_child(),
    "webhook": lambda options: check_takes_event(task_with(options)),
}


async def submit(client, subject, options):
    if subject == "gang":
        await client.tasks.submit_gang([TaskSpec("q", **KEYED | options)] * 2)
    elif subject == "Mailboxes/SetAgent":
        await client.mailboxes.set_agent("m", TaskSpec("q", **options))
    else:
        await client.tasks.submit("q", **KEYED | {subject: 1} | options)


def violations(subject):
    """Yield options that break one rule, and a pattern of the error."""
    for rule in CONFLICTS[subject]:
        if rule.needs:
            unset = {"concurrency_key": "", "concurrency_limit": 0}
            yield unset if rule.needs in unset else {}, re.escape(rule.error)
        for name in rule.options:
            yield {name: SAMPLES.get(name, 1)}, re.escape(rule.error.format(option=name))


@pytest.mark.parametrize("subject", DECLARED)
def test_the_sdk_rejects_its_conflicts(subject):
    DECLARED[subject]({"priority": 1})
    for options, error in violations(subject):
        with pytest.raises(TypeError, match=error):
            DECLARED[subject](options)


@on_virtual_time
async def test_the_cluster_rejects_all_others():
    async with local_node() as node, Client(node.address) as client:
        for subject in sorted(CONFLICTS.keys() - DECLARED.keys()):
            for options, _ in violations(subject):
                with pytest.raises(InvalidArgumentError) as refused:
                    await submit(client, subject, options)
                fields = {rule.field or subject for rule in CONFLICTS[subject]}
                assert refused.value.metadata["field"] in fields
        assert not await client.tasks.list()


def test_an_empty_option_conflicts_only_where_the_table_says_so():
    Agent().mailbox("m", cache_ms=0)
    with pytest.raises(TypeError, match="cannot have cache_ms"):
        chat_task(Agent(), conversations="c", cache_ms=0)
