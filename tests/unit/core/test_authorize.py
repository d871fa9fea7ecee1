"""The questions that nodes and the state machine ask the rules of access."""

from __future__ import annotations

import gc
import sys
import timeit
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any

import pytest

from coord.core.auth.authorize import authorize
from coord.core.auth.intervals import EVERYTHING, Intervals
from coord.core.auth.queries import (
    bindings_of,
    get_user,
    guarded,
    is_certificate_revoked,
    join_token,
    knows_secret,
    list_audit,
    list_tokens,
    list_users,
    principal_of_secret,
    user_behind,
)
from coord.core.auth.records import Binding, Rule, serial_in
from coord.core.auth.tokens import CreateToken, RevokeToken
from coord.core.auth.users import Bootstrap, PutRole, PutUser
from coord.core.base.access import (
    ALL_NAMES,
    ANONYMOUS,
    INTERNAL,
    Principal,
    Span,
    Thing,
    Verb,
    beginning_with,
)
from coord.core.base.levels import CALLER_FIRST_LEVEL, HIGHEST_LEVEL
from coord.core.base.refusal import Reason, Rejected, denied
from coord.core.base.request import RequestId
from coord.core.batch import Batch, Command, Reply, Request
from coord.core.cluster.commands import RaiseLevel, SetQuota
from coord.core.domains import REGISTRY, text_of
from coord.core.kv.writes import KvPut
from coord.core.machine import Machine
from coord.core.sessions.commands import CloseSession, OpenSession
from coord.core.tasks.commands.claim import Claimed, ClaimTasks
from coord.core.tasks.commands.match import MatchTasks, WaitingClaim
from coord.core.tasks.commands.submit import SubmitTasks
from coord.core.tasks.spec import TaskSpec
from coord.node.codec.row import PROTO_METHODS
from tests.support.core_identity import hash_of

MAX_CALL_US = 5.0
MAX_LINES = 64  # fewer than a walk through the rules takes
ANN, BOB, ADMIN = [Principal("user", name) for name in ("ann", "bob", "admin")]
CLAIM = ClaimTasks(("q",), 1, 1_000)


@pytest.fixture
def machine() -> Machine:
    machine = Machine()
    start: list[Command] = [RaiseLevel(HIGHEST_LEVEL), Bootstrap(hash_of("root"))]
    start += [
        PutUser(name, (Binding("worker", ""), Binding("submitter", ""))) for name in ("ann", "bob")
    ]
    ask(machine, INTERNAL, *start)
    return machine


def ask(
    machine: Machine, principal: Principal, *commands: Command, session: int = 0
) -> list[Reply]:
    identity = RequestId(session, 0, 0) if session else None
    requests = [Request(command, identity, principal) for command in commands]
    return machine.apply(Batch(1, 1, requests)).replies


def test_without_rules_everybody_may_do_everything() -> None:
    state = Machine().state
    needs = REGISTRY.commands[SetQuota].access.needs
    assert authorize(state, ANONYMOUS, "", needs, SetQuota(0)) is None
    assert not guarded(state)


def checks(machine: Machine) -> list[Callable[[], object]]:
    """The check of a write: by a user with a built-in role, and by one with 64 rules."""
    narrow = tuple([Rule("write", "key", Span(b"%02d" % n, b"%02d/" % n)) for n in range(64)])
    ask(machine, INTERNAL, PutRole("narrow", narrow), PutUser("eve", (Binding("narrow", "a"),)))
    needs = REGISTRY.commands[KvPut].access.needs
    both = [
        partial(authorize, machine.state, principal, "", needs, KvPut(key, b""))
        for principal, key in ((ANN, b"b/63"), (Principal("user", "eve"), b"a/63"))
    ]
    assert [check() for check in both] == [None, None]
    return [*both]


def test_a_check_runs_few_lines_however_many_rules_there_are(machine: Machine) -> None:
    events: list[str] = []

    def trace(_frame: object, event: str, _value: object) -> Any:
        events.append(event)
        return trace

    for check in checks(machine):
        events.clear()
        before = sys.gettrace()
        sys.settrace(trace)
        gc.disable()  # finalizers would count too
        try:
            check()
        finally:
            sys.settrace(before)
            gc.enable()
        assert events.count("line") <= MAX_LINES


@pytest.mark.long
def test_a_check_takes_less_than_five_microseconds(machine: Machine) -> None:
    """This needs a quiet machine."""
    for check in checks(machine):
        assert min(timeit.repeat(check, number=100, repeat=50)) * 10_000 < MAX_CALL_US


def test_every_action_is_a_method() -> None:
    methods = {path.removeprefix("/") for path in PROTO_METHODS}
    internal = {
        "bootstrap",
        "record",
        "match",
        "leave the queue of a lock",
        "fire schedule",
        "backup schedule",
        "backup branch",
        "backup policy",
        "supply",
        "evict runs",
        "seal journals",
        "erased costs",
    }
    assert {spec.access.action for spec in REGISTRY.commands.values()} - methods == internal


def test_a_secret_stands_for_its_user_until_it_ends(machine: Machine) -> None:
    state = machine.state
    ask(machine, ADMIN, CreateToken(hash_of("s"), "ann", ttl_ms=100))
    principal = principal_of_secret(state, hash_of("s"), 100)
    assert principal is not None
    assert user_behind(state, principal) == "ann"
    assert [binding.role for binding in bindings_of(state, principal)] == ["worker", "submitter"]
    assert principal_of_secret(state, hash_of("s"), 101) is None, "it has expired"
    assert principal_of_secret(state, hash_of("t"), 0) is None
    ask(machine, ADMIN, PutUser("ann", disabled=True))
    assert principal_of_secret(state, hash_of("s"), 0) is None
    assert user_behind(state, principal) is None
    assert bindings_of(state, principal) == ()


def test_the_secret_in_the_settings_stays_known(machine: Machine) -> None:
    state = machine.state
    assert knows_secret(state, hash_of("root"))
    assert not knows_secret(state, hash_of("other"))
    assert join_token(state, hash_of("root"), 0) is None
    assert not is_certificate_revoked(state, "ab")


def test_listings_go_on_behind_what_was_shown(machine: Machine) -> None:
    state = machine.state
    users, more = list_users(state, limit=2)
    assert ([user.name for user in users], more) == (["admin", "ann"], True)
    users, more = list_users(state, limit=2, after_name="ann")
    assert ([user.name for user in users], more) == (["bob"], False)
    ask(machine, ADMIN, *[CreateToken(hash_of(f"{n}"), "ann") for n in range(3)])
    first, more = list_tokens(state, "ann", limit=2)
    assert (len(first), more) == (2, True)
    rest, more = list_tokens(state, "ann", after_id=first[-1].token_id)
    assert (len(rest), more) == (1, False)
    records, more = list_audit(state, after_number=1, limit=2)
    assert ([record.number for record in records], more) == ([2, 3], True)


def test_a_kept_reply_is_for_its_user_even_after_a_revocation(machine: Machine) -> None:
    """What was carried out is answered again; a new request is not carried out any more."""
    (opened,) = ask(machine, ANN, OpenSession(60_000, b"n"))
    submit = SubmitTasks([TaskSpec("q", b"p")])
    request = Request(submit, RequestId(opened.session_id, 1, 0), ANN)
    (first,) = machine.apply(Batch(1, 1, [request])).replies
    ask(machine, ADMIN, PutUser("ann", (Binding("reader", ""),)))
    fresh = replace(request, request_id=RequestId(opened.session_id, 2, 0))
    again, refused = machine.apply(Batch(1, 1, [request, fresh])).replies
    assert again == first
    assert refused.reason is Reason.PERMISSION_DENIED
    ask(machine, ADMIN, PutUser("ann", (Binding("submitter", ""),)))
    (repeated,) = machine.apply(Batch(1, 1, [fresh])).replies
    assert repeated == refused, "a refusal is definite"


def test_a_waiting_claim_is_its_callers(machine: Machine) -> None:
    sessions = [ask(machine, who, OpenSession(60_000, b"n"))[0].session_id for who in (ANN, BOB)]
    ask(machine, ADMIN, CreateToken(hash_of("s"), "ann"))
    token = principal_of_secret(machine.state, hash_of("s"), 0)
    assert token is not None
    ask(machine, ANN, *[SubmitTasks([TaskSpec("q", b"p")]) for _ in range(4)])
    ask(machine, ADMIN, RevokeToken(token.name), PutUser("bob", (Binding("reader", ""),)))
    claims = [
        WaitingClaim(RequestId(sessions[0], 1, 0), CLAIM, BOB),
        WaitingClaim(RequestId(sessions[0], 1, 0), CLAIM, token),
        WaitingClaim(RequestId(sessions[0], 1, 0), CLAIM, ANN),
        WaitingClaim(RequestId(sessions[1], 1, 0), CLAIM, BOB),
        WaitingClaim(RequestId(sessions[0], 2, 0), CLAIM),
    ]
    (matched,) = ask(machine, INTERNAL, MatchTasks("q", tuple(claims)))
    stranger, revoked, own, reader, nobody = matched.replies
    assert stranger.reason is Reason.SESSION_NOT_FOUND
    assert revoked.reason is Reason.UNAUTHENTICATED
    assert isinstance(own, Claimed)
    assert len(own.tasks) == 1
    assert reader.reason is Reason.PERMISSION_DENIED
    assert nobody.reason is Reason.UNAUTHENTICATED


@pytest.mark.parametrize(
    ("level", "reason"),
    [
        (CALLER_FIRST_LEVEL, Reason.UNAUTHENTICATED),
        (CALLER_FIRST_LEVEL - 1, Reason.SESSION_NOT_FOUND),
    ],
)
def test_a_waiting_claim_of_a_revoked_caller_whose_session_is_gone(
    machine: Machine, level: int, reason: Reason
) -> None:
    machine.state.ctx.level = level
    (opened,) = ask(machine, ANN, OpenSession(60_000, b"n"))
    ask(machine, ANN, CloseSession(opened.session_id))
    ask(machine, ADMIN, PutUser("ann", disabled=True))
    (single,) = ask(machine, ANN, CLAIM, session=opened.session_id)
    assert single.reason is Reason.UNAUTHENTICATED
    claims = [WaitingClaim(RequestId(opened.session_id, 1, 0), CLAIM, who) for who in (ANN, BOB)]
    (matched,) = ask(machine, INTERNAL, MatchTasks("q", tuple(claims)))
    assert [reply.reason for reply in matched.replies] == [reason, Reason.SESSION_NOT_FOUND]


def test_a_node_manages_the_cluster_and_no_more(machine: Machine) -> None:
    node = Principal("node", "n1")
    quota, put = ask(machine, node, SetQuota(0), KvPut(b"a", b""))
    assert not isinstance(quota, Rejected)
    assert put.reason is Reason.PERMISSION_DENIED


@pytest.mark.parametrize(
    ("text", "serial"), [("k5", 5), ("k05", 0), ("k", 0), ("5", 0), ("t5", 0), ("k²", 0), ("", 0)]
)
def test_a_token_has_one_id(text: str, serial: int) -> None:
    assert serial_in(text) == serial


def test_intervals_that_touch_are_one() -> None:
    names = Intervals([Span(b"b", b"c"), Span(b"a", b"b"), Span(b"x", b"x"), Span(b"d", None)])
    assert names.spans == [Span(b"a", b"c"), Span(b"d", None)]
    assert names.covers(Span(b"a", b"c"))
    assert not names.covers(Span(b"a", b"d"))
    assert names.covers(beginning_with(b"\xff"))
    assert not names.covers(ALL_NAMES)
    assert names.common(EVERYTHING) is names
    assert EVERYTHING.common(names) is names


def test_hashes_of_passwords_are_not_shown() -> None:
    machine = Machine()
    command = PutUser("ann", password_hash="$argon2id$hidden")
    ask(machine, INTERNAL, RaiseLevel(HIGHEST_LEVEL), command)
    assert "hidden" not in f"{command} {get_user(machine.state, 'ann')}"


def test_every_refusal_says_what_is_missing() -> None:
    for verb in Verb:
        for thing in Thing:
            text = text_of(denied("ann", verb, thing, "team"))
            assert text.startswith(f"user 'ann' may not {verb}")
            assert "in namespace 'team'" in text
