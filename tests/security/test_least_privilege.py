"""The roles of docs/operations/access-control.md are enough, and allow no more."""

from __future__ import annotations

import re
import shlex
from pathlib import Path
from typing import Any

from coord.client import Rule
from tests.support.intruders import ask, attempt, victim
from tests.support.secured import Person, Secured, secured_node
from tests.support.virtual_time import on_virtual_time

pytestmark = on_virtual_time


PAGE = Path(__file__).parents[2] / "docs/operations/access-control.md"


async def users_of_the_page(node: Secured) -> dict[str, Person]:
    users = {}
    for line in re.findall(r"^coord (?:role set|user create) .*", PAGE.read_text(), re.MULTILINE):
        _, kind, _, name, *options = shlex.split(line)
        if kind == "user":
            users[name] = await node.person(name, *options[1::2])
        else:
            rules = [rule for text in options[1::2] for rule in Rule.parse(text)]
            await node.put_role(name, *[(r.verb, r.thing, r.first, r.end) for r in rules])
    return users


async def test_each_role_of_the_page_does_its_own_part_only() -> None:
    async with secured_node() as node:
        users = await users_of_the_page(node)
        sessions = {name: await one.open_session() for name, one in users.items()}
        await ask(node.admin, "Scheduling/SetLimit", name="bank", slots=1)
        pay = {"task": {"queue": "payments", "needs": {"limits": {"bank": 1}}}}
        approved = {"node": "ok", "name": "approved", "value": {"flag": True}}
        nodes = [
            {"name": "ok", "approve": {"roles": ["finance"]}},
            {"name": "pay", "task": pay, "after": [{"node": "ok"}], "when": {"fact": approved}},
        ]
        claim = {"queues": ["payments"], "max_tasks": 1, "lease_ttl_ms": 9_000}
        steps: list[tuple[str, dict[str, Any], set[str]]] = [
            ("Workflows/PutDefinition", {"definition": {"name": "refund", "nodes": nodes}}, {"ci"}),
            ("Workflows/Start", {"id": "r", "definition": "refund"}, {"web", "ci"}),
            ("Workflows/ListApprovals", {"name": "refund"}, {"web", "ann"}),
            ("Workflows/Decide", {"id": "r", "node": "ok", "approve": True}, {"ann"}),
            ("Tasks/Claim", claim, {"worker-1"}),
            ("Tasks/Submit", {"tasks": [{"queue": "payments"}]}, {"ci"}),
        ]
        for method, fields, expected in steps:
            outcomes = {
                name: await attempt(one, method, sessions[name], **fields)
                for name, one in users.items()
            }
            assert {name for name, one in outcomes.items() if not one.reason} == expected, method


async def limited_worker(node: Secured) -> Person:
    acts = [("work", "queue", b"", b""), ("use", "limit", b"mine", b"minf")]
    await node.put_role("limited", *acts)
    await ask(node.admin, "Scheduling/SetLimit", name="mine", budget={"amount": 100})
    return await node.person("al", "limited")


async def test_a_worker_takes_and_charges_only_its_own_limits() -> None:
    async with victim() as (node, _):
        al = await limited_worker(node)
        await ask(node.admin, "Workflows/Start", definition="pay")
        needs = {"limits": {"money": 1}}
        await ask(node.admin, "Tasks/Submit", tasks=[{"queue": "paid", "needs": needs}])
        session, claim = await al.open_session(), {"max_tasks": 1, "lease_ttl_ms": 9_000}
        (task,) = (await ask(al, "Tasks/Claim", session, queues=["flow"], **claim)).tasks
        held = {"task_id": task.task_id, "fencing_token": task.fencing_token}

        for name, reason in (("mine", ""), ("money", "PERMISSION_DENIED")):
            assert (await attempt(al, "Scheduling/TakeLimit", **held, name=name, cost=1))[
                0
            ] == reason
        charges = {"new": {"mine": 5, "money": 5}}
        assert (await ask(al, "Scheduling/Charge", **held, charges=charges)).uncounted == ["money"]
        child = {"name": "more", "task": {"task": {"queue": "flow", "needs": needs}}}
        for commit in ({"children": [child]}, {"items": [needs]}):
            outcome = await attempt(al, "Tasks/Complete", items=[{**held, "commit": commit}])
            assert outcome.reason == "PERMISSION_DENIED"

        (task,) = (await ask(al, "Tasks/Claim", session, queues=["paid"], **claim)).tasks
        held = {"task_id": task.task_id, "fencing_token": task.fencing_token}
        charged = await ask(al, "Scheduling/Charge", **held, charges=charges)
        assert charged.uncounted == [], "the submitter has put this limit on the task"
