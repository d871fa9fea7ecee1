"""The rules of access in simulated clusters: clients with names, and revocations while they work.

In most runs, a *warden* makes the rules hold, gives every client a user and some of them a token,
and takes these away and gives them back until the faults end. Half of the clients may not manage
limits, queues and workflows.

Checked, for every entry: what a caller asks for that is revoked at that place of the log has no
effect, and nobody else is refused as unknown. The account of who is revoked is kept from the
commands of the log alone."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from hashlib import sha256
from random import Random
from typing import Any, Final, Protocol

from chaos.sim.clock import SimClock
from chaos.sim.nodes.service import Done, Outcome, Service, item_of
from chaos.sim.plan import SimPlan
from coord.core.auth.tokens import CreateToken, RevokeToken, TokenCreated
from coord.core.auth.users import Bootstrap, DeleteUser, PutUser
from coord.core.base.access import INTERNAL, NODE, TOKEN, USER, Principal
from coord.core.base.refusal import Reason, Rejected
from coord.core.batch import Reply, Request
from coord.core.tasks.commands.match import Matched
from coord.node.codec.auth import AuthKind
from coord.node.codec.envelope import EnvelopeItem
from coord.node.codec.row import Kind
from coord.pb import auth_pb2 as pb

_AGAIN_S: Final = 0.05  # until a request of the warden is repeated
_PAUSE_S: Final = (0.02, 0.4)  # between two changes
_ADMIN: Final = "user:admin"
_MANAGER: Final = "manager"


def user_of(number: int) -> str:
    """Return the name of the user of a client."""
    return f"client-{number}"


class Credentials:
    """What each client shows, as it stands in the log."""

    def __init__(self) -> None:
        self.shown: dict[int, str] = {}

    def signed(self, number: int, item: EnvelopeItem) -> EnvelopeItem:
        """Return a request of a client with its principal."""
        return item._replace(principal=self.shown.get(number, ""))


class NodePort(Protocol):
    """The connection to the nodes."""

    def ask(self, node_id: str, action: Callable[[Service, Done], None], done: Done) -> None: ...


class Warden:
    """Makes the rules hold, and changes who is known. It waits for each answer, and repeats
    requests until there is one."""

    def __init__(
        self, plan: SimPlan, clock: SimClock, port: NodePort, credentials: Credentials
    ) -> None:
        self._plan = plan
        self._clock = clock
        self._port = port
        self._credentials = credentials
        self._rng = Random(f"warden/{plan.seed}")
        self._target = plan.node_ids[0]
        self._steps = self._script()
        self._tokens = 0
        for number in range(plan.clients):
            credentials.shown[number] = f"{USER}:{user_of(number)}"
        clock.after(0.05, self._next)

    def _script(self) -> Iterable[tuple[str, Kind, Any, Callable[[Any], None] | None]]:
        """Yield the requests one after the other: who asks, and for what."""
        rng, clients = self._rng, range(self._plan.clients)
        secret_hash = sha256(b"root").digest()
        yield "", AuthKind.BOOTSTRAP, pb.BootstrapRequest(secret_hash=secret_hash), None
        rules = [pb.Rule(verb="manage", thing=thing) for thing in ("limit", "queue", "workflow")]
        yield _ADMIN, AuthKind.PUT_ROLE, pb.PutRoleRequest(name=_MANAGER, rules=rules), None
        for number in clients:
            yield self._user(number, disabled=False)
        while self._clock.now < self._plan.storm_s:
            number = rng.choice(clients)
            if rng.random() < 0.5:
                yield self._user(number, disabled=True)
                yield self._user(number, disabled=False)
                continue
            yield self._token(number)
            shown = self._credentials.shown[number]
            if rng.random() < 0.7 and shown.startswith(f"{TOKEN}:"):
                token_id = shown.removeprefix(f"{TOKEN}:")
                yield _ADMIN, AuthKind.REVOKE_TOKEN, pb.RevokeTokenRequest(id=token_id), None
                self._credentials.shown[number] = f"{USER}:{user_of(number)}"

    def _user(self, number: int, *, disabled: bool) -> tuple[str, Kind, Any, None]:
        roles = ["worker", "submitter", *([_MANAGER] if number % 2 else [])]
        bindings = [pb.Binding(role=role) for role in roles]
        request = pb.PutUserRequest(name=user_of(number), bindings=bindings, disabled=disabled)
        return _ADMIN, AuthKind.PUT_USER, request, None

    def _token(self, number: int) -> tuple[str, Kind, Any, Callable[[Any], None]]:
        self._tokens += 1
        secret_hash = sha256(b"%d" % self._tokens).digest()
        request = pb.CreateTokenRequest(secret_hash=secret_hash, user=user_of(number))

        def made(reply: Any) -> None:
            if isinstance(reply, TokenCreated):
                self._credentials.shown[number] = f"{TOKEN}:{reply.token_id}"

        return _ADMIN, AuthKind.CREATE_TOKEN, request, made

    def _next(self) -> None:
        step = next(iter(self._steps), None)
        if step is not None:
            who, kind, message, then = step
            item = item_of(kind, message.SerializeToString())._replace(principal=who)
            self._ask(item, then)

    def _ask(self, item: EnvelopeItem, then: Callable[[Any], None] | None) -> None:
        attempt = _Attempt()

        def write(service: Service, done: Done) -> None:
            service.write(item, done, owner="warden")

        def again(hint: str | None = None) -> None:
            if not attempt.over:
                attempt.over = True
                self._target = hint or self._rng.choice(self._plan.all_ids)
                self._clock.after(_AGAIN_S, lambda: self._ask(item, then))

        def answered(outcome: Outcome) -> None:
            if attempt.over:
                return
            if outcome.kind != "ok":
                again(outcome.reply)
                return
            attempt.over = True
            if then is not None:
                then(outcome.reply)
            self._clock.after(self._rng.uniform(*_PAUSE_S), self._next)

        self._port.ask(self._target, write, answered)
        self._clock.after(1.0, again)


@dataclass(slots=True)
class _Attempt:
    over: bool = False


@dataclass(slots=True)
class Revocations:
    """Who is known at each place of the log, from its commands alone."""

    holds: bool = False
    users: dict[str, bool] = field(default_factory=dict)  # whether each is enabled
    tokens: dict[str, str] = field(default_factory=dict)  # id -> user

    def check(self, requests: Iterable[Request], replies: Iterable[Reply]) -> str | None:
        """Take in one entry. Return what is wrong with its replies, or None."""
        for request, reply in zip(requests, replies, strict=True):
            wrong = self._judge(request.principal, reply) if self.holds else None
            if isinstance(reply, Matched) and self.holds:
                for claim, answer in zip(request.command.claims, reply.replies, strict=True):
                    wrong = wrong or self._judge(claim.principal, answer)
            if wrong is not None:
                return wrong
            if not isinstance(reply, Rejected):
                self._note(request.command, reply)
        return None

    def _judge(self, principal: Principal, reply: Reply) -> str | None:
        refused = _is(reply, Reason.UNAUTHENTICATED)
        if refused and self._is_known(principal):
            return f"{principal} is known, and was refused"
        if not refused and not self._is_known(principal):
            return f"{principal} is revoked, and was answered {reply}"
        return None

    def _is_known(self, principal: Principal) -> bool:
        kind, name = principal
        if kind == TOKEN:
            return self.users.get(self.tokens.get(name, ""), False)
        return self.users.get(name, False) if kind == USER else kind in (INTERNAL.kind, NODE)

    def _note(self, command: Any, reply: Reply) -> None:
        if isinstance(command, Bootstrap):
            self.holds = self.users["admin"] = True
        elif isinstance(command, PutUser):
            self.users[command.name] = not command.disabled
        elif isinstance(command, DeleteUser):
            self.users.pop(command.name)
        elif isinstance(command, CreateToken) and isinstance(reply, TokenCreated):
            self.tokens[reply.token_id] = command.user
        elif isinstance(command, RevokeToken):
            self.tokens.pop(command.token_id)


def _is(reply: Reply, reason: Reason) -> bool:
    return isinstance(reply, Rejected) and reply.reason is reason
