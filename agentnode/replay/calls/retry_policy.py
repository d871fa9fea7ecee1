"""`ctx.retrying`: its policies, and the blocks to which they apply. See also `tries.py`."""

from __future__ import annotations

import math
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import Context, ContextVar, copy_context
from dataclasses import KW_ONLY
from functools import partial
from typing import Final, Literal, NamedTuple

from agentnode.base.durations import Duration, Share, to_ms
from agentnode.interpreter.stack import block_owner, running_frames
from agentnode.replay.execution.run import Run
from coord.client import OnExhausted
from coord.client.durations import option_value
from coord.common.records import dataclass
from coord.common.task_options.table import OPTIONS

_FIELDS: Final = (
    *("max_attempts", "backoff_initial_ms", "backoff_multiplier_permille"),
    *("backoff_max_ms", "retry_jitter_permille"),
)
_JITTER_PERMILLE: Final = 200


@dataclass(frozen=True, slots=True)
class Retry:
    """A retry policy: the number of attempts and the backoff between them. 0 selects the cluster's
    default. See docs/guides/agents.md."""

    max_attempts: int = 0
    _: KW_ONLY
    backoff_initial_ms: Duration = 0
    backoff_multiplier_permille: int = 0
    backoff_max_ms: Duration = 0
    retry_jitter_permille: Share = 0
    max_lost_leases: int = 0
    on_exhausted: OnExhausted | Literal["dead", "pause", "ask"] = OnExhausted.DEAD


class Policy(NamedTuple):
    """The values of a `Retry`, with its defaults filled in."""

    max_attempts: int
    initial_ms: int
    multiplier_permille: int
    max_ms: int
    jitter_permille: int
    timeout_ms: float = 0  # of each try

    def backoff_ms(self, failures: int) -> float:
        """Return the pause after this many failed tries, without jitter."""
        doublings = (failures - 1) * math.log2(self.multiplier_permille / 1_000)
        return min(self.initial_ms * 2 ** min(doublings, 64), self.max_ms)


def policy_of(retry: Retry, timeout_ms: Duration | None = None) -> Policy:
    """Return the policy for steps. Raises TypeError or ValueError for an invalid value."""
    if not isinstance(retry, Retry):
        raise TypeError(f"ctx.retrying takes a Retry, such as Retry(5), not {retry!r}")
    if retry.max_lost_leases or retry.on_exhausted not in (OnExhausted.DEAD, "dead"):
        raise ValueError(
            "max_lost_leases and on_exhausted apply to tasks, not to ctx.retrying: set them in"
            " @agent.task(retry=...)"
        )
    values = []
    for name in _FIELDS:
        option = next(one for one in OPTIONS if one.name == name)
        value = option_value(name, getattr(retry, name))
        if type(value) is not int or not (value == 0 or (option.min or 1) <= value <= option.max):
            raise ValueError(
                f"{name} must be 0 for the default, or from {option.min or 1} to {option.max}, not"
                f" {value!r}"
            )
        values.append(value or option.default or _JITTER_PERMILLE)
    limit_ms = to_ms(timeout_ms)
    if limit_ms is not None and not (type(limit_ms) in (int, float) and 0 < limit_ms < math.inf):
        raise ValueError(f"timeout_ms must be a positive duration or None, not {timeout_ms!r}")
    policy = Policy(*values)._replace(timeout_ms=limit_ms or 0)
    if not retry.backoff_max_ms:  # as for tasks, the default maximum yields to the first delay
        return policy._replace(max_ms=max(policy.max_ms, policy.initial_ms))
    return policy


@dataclass(slots=True)
class _Block:
    """An open block, or one that a task has inherited. `frame_id` identifies the function that is
    inside it, until it ends."""

    run: Run
    policy: Policy
    frame_id: int = 0


_current: ContextVar[_Block | None] = ContextVar("retrying", default=None)


class _Blocks:
    """What a context variable cannot tell about the blocks of a run. A generator shares its
    consumer's context, so its blocks are kept by its frame, and apply while that is running."""

    def __init__(self) -> None:
        self.of_handler: _Block | None = None  # the innermost one in a plain handler's own thread
        self.of_generators: dict[object, list[Policy]] = {}

    def innermost(self, block: _Block | None, thread: int = 0) -> Policy | None:
        """Return the policy for a thread whose innermost ordinary block is given."""
        for frame in running_frames(thread) if self.of_generators else ():
            if block is not None and id(frame) == block.frame_id:
                break
            if policies := self.of_generators.get(frame):
                return policies[-1]
        return None if block is None else block.policy


@contextmanager
def retrying(run: Run, policy: Policy) -> Iterator[None]:
    """Apply a policy to the steps that the block makes."""
    run.retrying = run.retrying or _Blocks()
    owner, is_generator = block_owner()
    block = _Block(run, policy, id(owner))
    with _in_generator(run, policy, owner) if is_generator else _in_function(block):
        del owner  # or a suspended function would refer to its own frame
        yield


@contextmanager
def _in_function(block: _Block) -> Iterator[None]:
    blocks: _Blocks = block.run.retrying
    outer, of_handler = _current.get(), blocks.of_handler
    _current.set(block)  # not reset by token, since a coroutine may be closed elsewhere
    is_handler = threading.get_ident() == block.run.branches.thread
    if is_handler:
        blocks.of_handler = block
    try:
        yield
    finally:
        block.frame_id = 0
        _current.set(outer)
        if is_handler:
            blocks.of_handler = of_handler


@contextmanager
def _in_generator(run: Run, policy: Policy, frame: object) -> Iterator[None]:
    blocks: _Blocks = run.retrying
    (policies := blocks.of_generators.setdefault(frame, [])).append(policy)
    run.branches.context_for_task = partial(_context_for_task, run)
    try:
        yield
    finally:
        policies.pop()
        if not policies:
            del blocks.of_generators[frame]


def _context_for_task(run: Run) -> Context:
    """A task has a stack of its own, so it inherits a generator's policy as an ordinary block."""
    context = copy_context()
    if (policy := current_policy(run)) is not None:
        context.run(_current.set, _Block(run, policy))
    return context


def current_policy(run: Run) -> Policy | None:
    """Return the policy for a step that is made here. The threads of a pool do not inherit context
    variables, so they follow the block that the handler's own thread is in."""
    blocks: _Blocks | None = run.retrying
    if blocks is None:
        return None
    block = _current.get()
    policy = blocks.innermost(block if block and block.run is run else None)
    if policy is None and run.branches.thread:
        return blocks.innermost(blocks.of_handler, run.branches.thread)
    return policy
