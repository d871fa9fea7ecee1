"""Every command, read and stream is tried by users who lack the right but know every id and token.

The lists of commands and methods come from the registry and the protobuf descriptors, so a new one
fails here until `tests/support/intruders.py` has a case for it."""

from __future__ import annotations

import asyncio
import re
from base64 import b64encode
from typing import Any, Final

import pytest

from coord.client.keys import confinement
from coord.core.domains import REGISTRY
from coord.core.journal import commands as journal_handlers
from coord.core.tasks.records import serial_of
from coord.core.tasks.tables import TaskTables
from coord.node.codec.row import PROTO_METHODS
from coord.pb import output_pb2, stream_pb2, work_pb2
from coord.web.api.json_writer import write_message
from coord.web.etcd import gateway
from coord.web.etcd.answers import message_json
from tests.support.intruders import (
    SECRET,
    Fields,
    Known,
    Outcome,
    ask,
    attempt,
    holder_cases,
    other_cases,
    path_of,
    request_for,
    victim,
)
from tests.support.rpc import refused
from tests.support.secured import Person, Secured
from tests.support.virtual_time import on_virtual_time
from tests.support.web import web_client

pytestmark = on_virtual_time

NO_RIGHT_NEEDED: Final = {
    "/coord.v1.Cluster/Status",
    "/coord.v1.Cluster/NodeStatus",
    "/coord.v1.Auth/WhoAmI",
    "/coord.v1.Auth/GetRoots",
    "/coord.v1.Auth/Login",
    "/coord.v1.Auth/Join",  # takes a secret: see test_join.py
    "/etcdserverpb.Auth/Authenticate",
    "/etcdserverpb.Cluster/MemberList",
    "/etcdserverpb.Maintenance/Alarm",
    "/etcdserverpb.Maintenance/Status",
    "/etcdserverpb.Lease/LeaseGrant",  # names no key: see test_watch_access.py
}
FILTERED: Final = {"/coord.v1.Activity/CountAttention"}
"""Methods whose request names nothing. They answer with what the caller may read."""
NO_METHOD: Final = {
    "MatchTasks",
    "CancelLockWait",
    "UseJoinToken",
    "Bootstrap",
    "RecordAudit",
    "FireSchedule",
    "SupplyValues",
    "EvictRuns",
    "SealJournals",
    "AdvanceBackupSchedule",
    "SwitchBackupBranch",
    "UpdateBackupPolicy",
    "SubtractCosts",
}
"""Commands that nodes make themselves, from calls that have cases or from their settings."""
STREAMS: Final = {
    "/coord.v1.Backups/CreateBackup",
    "/coord.v1.Stream/Calls",
    "/coord.v1.Work/Work",
    "/coord.v1.Output/Follow",
    "/etcdserverpb.Watch/Watch",
    "/v3electionpb.Election/Observe",
}
REFUSALS: Final = {
    "PERMISSION_DENIED",
    "UNAUTHENTICATED",
    "SESSION_NOT_FOUND",
    "TASK_NOT_FOUND",
    "WORKFLOW_NOT_FOUND",
    "TOKEN_NOT_FOUND",
    "LOCK_NOT_HELD",
    "STALE_FENCING_TOKEN",
}
BEYOND_ONE_NODE: Final = {
    "Auth/RecordAudit",
    "Cluster/AddMember",
    "Cluster/PromoteMember",
    "Cluster/RemoveMember",
    "Cluster/TransferLeader",
}
OF_THE_CLUSTER: Final = re.compile(
    r"(Cluster|Backups|Auth)/.*|History/Configure|KV/Compact|Lease/LeaseKeepAlive"
).fullmatch
"""Methods that concern no namespace, so that only roles restrict them."""
ETCD_ROUTES: Final = {path: f"/v3/{name}" for name, (path, _) in gateway.METHODS.items()}
THINGS: Final = ("queue", "key", "lock", "limit", "worker", "session", "workflow")
SAMPLE: Final = Known(1, "t1", 1, "t2", "t3", 1, 1, "k1", "d", 1)

Cases = list[tuple[str, Fields]]


def all_cases(known: Known) -> Cases:
    return holder_cases(known) + other_cases(known)


def beyond_status(known: Known) -> Cases:
    """A role in any namespace may read the status of the cluster."""
    status = re.compile(
        r"Cluster/(Diagnose|NodeDigest|ListMembers|GetLevel|GetQuota|GetNamespaceQuota)$"
        r"|(History|Erasure)/Status$"
    )
    return [one for one in all_cases(known) if not status.match(one[0])]


def test_every_command_and_method_has_a_case() -> None:
    tried = {path_of(method) for method, _ in all_cases(SAMPLE)}
    assert set(PROTO_METHODS) == tried | NO_RIGHT_NEEDED | STREAMS | FILTERED
    untried = {
        kind for kind, spec in REGISTRY.commands.items() if f"/{spec.access.action}" not in tried
    }
    assert {kind.__name__ for kind in untried} == {*NO_METHOD, "GrantLease"}


async def define_mine(node: Secured) -> None:
    nodes = [{"name": "n", "task": {"task": {"queue": "mine"}}}]
    await ask(node.admin, "Workflows/PutDefinition", definition={"name": "mine", "nodes": nodes})


async def outsider(node: Secured) -> Person:
    """A user with every right, but only on things named "mine"."""
    verbs = ("read", "submit", "work", "write", "manage")
    acts = [(verb, thing) for verb in verbs for thing in THINGS]
    acts += [(verb, "topic") for verb in verbs]
    acts += [("read", "board"), ("write", "board"), ("use", "limit")]
    await node.put_role("mine", *[(*act, b"mine", b"minf") for act in acts])
    await define_mine(node)
    return await node.person("eve", "mine")


async def colleague(node: Secured) -> Person:
    """A user who may work on the same queues and take the same locks as the victim."""
    acts = [("work", "queue"), ("submit", "queue"), ("submit", "workflow"), ("write", "lock")]
    await node.put_role("same", *[(*act, b"", b"") for act in acts])
    await define_mine(node)
    return await node.person("eve", "same")


async def neighbour(node: Secured) -> Person:
    """The administrator of another namespace, who calls into that of the victim."""
    return await node.person("eve", ("admin", "team"))


def rows(node: Secured, own_session: int) -> list[Any]:
    """The state, without what a refused request may change: the audit log and its own session."""
    own = ("sessions", own_session)
    view, found = node.node.server.state_machine.machine.freeze(), []
    while (some := view.next_rows(1_000)) is not None:
        found += [(table, repr(row)) for table, row in some if (table, row[0]) != own]
    view.close()
    return [one for one in found[1:] if one[0] != "audit"]  # the first row has time and revision


async def breaches(node: Secured, known: Known, eve: Person, cases_of: Any) -> list[str]:
    """Try the cases with the right tokens and with wrong ones. Return what has gone wrong."""
    session, found = await eve.open_session(600_000), []
    right = cases_of(known)
    steps = (1 - known.token, 1_000)  # tokens that no lease of the task can have had
    wrong = [one for step in steps for one in cases_of(known.with_tokens_off_by(step))]
    before, tokens = rows(node, session), {known.token, known.flow_token, known.lock_token}
    tokens |= {known.post_token} - {0}
    for method, fields in right + [one for one in wrong if one not in right]:
        own = 0 if "header" in fields else session
        reason, text = await attempt(eve, method, own, **fields)
        told = {int(one) for one in re.findall(r"\b\d+\b", text)}
        sent = {int(one) for one in re.findall(r"\b\d+\b", str(fields))}
        if reason not in REFUSALS:
            found.append(f"{method} is not refused: {reason} {text}")
        if (told - sent) & tokens or re.search(r"classified|\bstate\b|revision", text):
            found.append(f"{method} leaks: {text}")
        after = rows(node, session)
        if after != before:
            found.append(f"{method} changes the state")
        before = after
    return found


@pytest.mark.slow
@pytest.mark.parametrize(
    ("intruder", "cases_of"),
    [(outsider, all_cases), (neighbour, beyond_status), (colleague, holder_cases)],
)
async def test_an_intruder_changes_nothing_and_learns_nothing(intruder: Any, cases_of: Any) -> None:
    async with victim() as (node, known):
        assert await breaches(node, known, await intruder(node), cases_of) == []


async def damage_by_tenant(
    node: Secured, known: Known, cases: Cases, send: Any = attempt, where: str = "team"
) -> list[str]:
    """Make requests in another namespace, where they are allowed. IDs and tokens are global, so
    each command has to check itself that they belong to its namespace. `where` is the namespace of
    the tenant's role."""
    eve, found = await node.person("eve", ("admin", where), namespace="team"), []
    session = await eve.open_session(600_000)
    # The victim's rows, without the counters of the whole cluster.
    owned = {one for one in rows(node, session) if not one[0].endswith(("_meta", "_totals"))}
    for method, fields in cases:
        _, text = await send(eve, method, 0 if "header" in fields else session, **fields)
        if "classified" in text:
            found.append(f"{method} leaks: {text}")
        lost = owned.difference(rows(node, session))
        found += [f"{method} changes {table}" for table, _ in lost]
        owned -= lost
    # An erasure records there that the nodes must overwrite their files.
    return [one for one in found if one != "History/Erase changes history_settings"]


@pytest.mark.slow
async def test_a_tenant_with_the_same_names_and_ids_reaches_only_its_own_namespace() -> None:
    async with victim() as (node, known):
        assert await damage_by_tenant(node, known, all_cases(known)) == []


async def test_a_lookup_that_ignores_the_namespace_is_found(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with victim() as (node, known):
        monkeypatch.setattr(
            TaskTables, "task_here", lambda self, _, name: self.tasks.get(serial_of(name))
        )
        cases = [one for one in all_cases(known) if one[0].startswith("Tasks/S")]
        assert "Tasks/SetPriority changes tasks" in await damage_by_tenant(node, known, cases)


async def damage_over_http(node: Secured, known: Known) -> list[str]:
    """Like `damage_by_tenant`, with every right, as in a cluster without access control."""

    async def send(eve: Person, method: str, session: int, /, **fields: Any) -> Outcome:
        path, request = path_of(method), request_for(method, fields, session)
        body = message_json(request) if path in ETCD_ROUTES else write_message(request)
        url = ETCD_ROUTES.get(path, path)
        text = (await http.post(url, content=body, headers=dict(eve.metadata))).text
        return Outcome("", text.replace(b64encode(SECRET).decode(), SECRET.decode()))

    cases = [one for one in all_cases(known) if not OF_THE_CLUSTER(one[0])]
    cases.remove(("Lease/LeaseRevoke", {"ID": 8}))  # a lease without keys is in no namespace
    async with web_client(node.node.address) as http:
        return await damage_by_tenant(node, known, cases, send, "*")


@pytest.mark.slow
async def test_a_namespace_separates_tenants_even_without_roles() -> None:
    async with victim() as (node, known):
        assert await damage_over_http(node, known) == []


@pytest.mark.slow
async def test_a_key_that_escapes_its_namespace_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(confinement, "_ranges_in", lambda message: ())
    async with victim() as (node, known):
        found = {one.partition(":")[0] for one in await damage_over_http(node, known)}
    assert {"KV/Range leaks", "KV/Put changes kv"} <= found


def effects(known: Known) -> Cases:
    return [one for one in holder_cases(known) if "'pay'" in str(one)]


async def test_no_user_ends_the_effects_of_another() -> None:
    async with victim() as (node, known):
        assert await breaches(node, known, await outsider(node), effects) == []
        eve = await colleague(node)
        for method, fields in effects(known):
            assert (await attempt(eve, method, **fields)).reason == "STALE_FENCING_TOKEN"
        assert (await attempt(node.admin, method, **fields)).reason == ""


async def test_a_planted_bug_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(journal_handlers, "RIGHTS_LEVEL", 99)
    async with victim() as (node, known):
        found = await breaches(node, known, await outsider(node), effects)
    kinds = {one.partition(":")[0].removeprefix("Journal/Write ") for one in found}
    assert kinds == {"is not refused", "changes the state", "leaks"}


@pytest.mark.slow
async def test_every_case_works_for_the_owner() -> None:
    """Otherwise an intruder might be refused for a mistake in the case."""
    failed = []
    left = [at for at, case in enumerate(all_cases(SAMPLE)) if case[0] not in BEYOND_ONE_NODE]
    while left:
        async with victim() as (node, known):
            await define_mine(node)
            state = node.node.server.state_machine.state
            revision = state.revision
            while left and state.revision == revision:
                method, fields = all_cases(known)[left.pop()]
                outcome = await attempt(node.admin, method, known.session, **fields)
                # The blob `x` does not exist. Only a caller with access may learn that.
                absent = method.startswith("Blobs/") and fields.get("name") == "x"
                absent = absent or outcome.reason == "BLOB_CHANGED"
                if outcome.reason in REFUSALS or (outcome.reason and not absent):
                    failed.append((method, outcome))
    assert failed == []


async def test_the_counts_for_an_intruder_cover_only_its_own_work() -> None:
    method = "Activity/CountAttention"
    async with victim() as (node, _):
        assert (await ask(node.admin, method)).pending_decisions > 0
        counts = await ask(await outsider(node), method)
        shown = {field.name: value for field, value in counts.ListFields()}
        assert shown.keys() - {"header"} == {"pending_decisions"}
        assert counts.pending_decisions == 0
    async with victim() as (node, _):
        assert (await attempt(await neighbour(node), method, 0)).reason == "PERMISSION_DENIED"


# ---- streams


def opened(person: Person, path: str) -> Any:
    assert path in STREAMS
    return person.channel.stream_stream(path)(metadata=person.metadata)


async def test_calls_on_a_stream_are_refused_alike() -> None:
    async with victim() as (node, known):
        eve = await outsider(node)
        session = await eve.open_session(600_000)
        before, stream = rows(node, session), opened(eve, "/coord.v1.Stream/Calls")
        for number, (method, fields) in enumerate(all_cases(known), 1):
            request = request_for(method, fields, 0 if "header" in fields else session)
            raw, path = request.SerializeToString(), path_of(method)
            call = stream_pb2.StreamCall(id=number, method=path, request=raw)
            await stream.write(stream_pb2.CallBatch(calls=[call]).SerializeToString())
            answer = await stream.read()
            assert any(reason.encode() in answer for reason in REFUSALS), method
            assert b"classified" not in answer, method
        stream.cancel()
        assert rows(node, session) == before


async def test_a_work_stream_neither_ends_nor_watches_a_foreign_lease() -> None:
    async with victim() as (node, known):
        eve = await outsider(node)
        session = await eve.open_session(600_000)
        before, stream = rows(node, session), opened(eve, "/coord.v1.Work/Work")
        held = {"task_id": known.task, "fencing_token": known.token}
        hello = {"session_id": session, "queues": ["mine"], "lease_ttl_ms": 5_000, "held": [held]}
        await stream.write(work_pb2.WorkerMessage(hello=hello).SerializeToString())
        heard: list[Any] = []
        fields = work_pb2.WorkerMessage.DESCRIPTOR.fields
        requests = [one.name for one in fields if one.message_type and one.name != "hello"]
        requests.remove("load")  # a report about the stream's own session, with no task in it
        for number, name in enumerate([one for one in requests if one != "emit"], 1):
            request = {"header": {"session_id": session, "sequence": number}, "items": [held]}
            await stream.write(work_pb2.WorkerMessage(**{name: request}).SerializeToString())
            while sum(len(one.answers) for one in heard) < number:
                heard.append(work_pb2.ServerMessage.FromString(await stream.read()))
        results = [answer.results.results[0] for one in heard for answer in one.answers]
        assert {one.error.reason for one in results} == {"TASK_NOT_FOUND"}
        assert [one for one in rows(node, session) if one[0] != "replies"] == before
        await ask(node.admin, "Tasks/Cancel", task_id=known.task, reason="classified")
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(stream.read(), 2)
        stream.cancel()


async def test_a_work_stream_cannot_use_a_foreign_session() -> None:
    async with victim() as (node, known):
        stream = opened(await colleague(node), "/coord.v1.Work/Work")
        before = rows(node, 0)
        hello = {"session_id": known.session, "queues": ["q"], "lease_ttl_ms": 5_000}
        message = work_pb2.WorkerMessage(hello=hello, free_slots=1, claim_sequences=[1])
        await stream.write(message.SerializeToString())

        async def read_on() -> None:
            while True:
                assert not work_pb2.ServerMessage.FromString(await stream.read()).assignments

        assert (await refused(read_on()))[1] == "SESSION_NOT_FOUND"
        assert rows(node, 0) == before


async def test_output_is_not_followed_with_a_known_token() -> None:
    async with victim() as (node, known):
        stream = opened(await outsider(node), "/coord.v1.Output/Follow")
        begin = {"id": 1, "task_id": known.task, "fencing_token": known.token}
        await stream.write(output_pb2.FollowRequest(begin=[begin]).SerializeToString())
        (news,) = output_pb2.FollowResponse.FromString(await stream.read()).news
        assert b"PERMISSION_DENIED" in news.failure.details
        stream.cancel()
