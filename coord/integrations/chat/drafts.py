"""Output that is shown as it arrives, but is not part of the answer, or not yet."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from typing import Final, Self
from weakref import WeakKeyDictionary

from agentnode import Context, TaskSuspended
from agentnode.replay.calls.chat import mark, mark_text

_counters: Final[WeakKeyDictionary[Context, Iterator[int]]] = WeakKeyDictionary()


class Draft:
    """A block whose output stays in the answer only if the block ends normally: `with Draft(ctx)`.

    The user sees what the task and the children that it starts emit in the block. Their text,
    reasoning and data leave the page, the transcript and later prompts if the block calls `retract`
    or raises, or if the turn is stopped first. Tool calls stay. Outside a chat, this does nothing.
    """

    def __init__(self, ctx: Context) -> None:
        self._ctx = ctx
        self._key = ""  # while it is open
        self._is_guarded = True

    def __enter__(self) -> Self:
        self._begin()
        return self

    def __exit__(self, kind: object, error: BaseException | None, _: object) -> None:
        if _suspends(error):
            return
        self._end("retract" if error is not None and self._is_guarded else "confirm")

    def retract(self, *, question: bool = False) -> None:
        """Retract the block's output so far. What it emits afterwards is a new draft. With
        `question`, later prompts also leave out the user's message, with its whole turn."""
        if not self._key:
            raise RuntimeError("a draft can be retracted only inside its `with` block")
        self._end("retract", question=question)
        self._begin()

    def _begin(self, *, question: bool = False) -> None:
        self._key = f"draft {next(_counters.setdefault(self._ctx, itertools.count(1)))}"
        mark(self._ctx._run, "hold", key=self._key, guarded=self._is_guarded, question=question)

    def _end(self, verdict: str, *, question: bool = False) -> None:
        if self._key:
            mark(self._ctx._run, verdict, key=self._key, question=question)
            self._key = ""


class Responses(Draft):
    """The responses of an agent's model, of which the latest is a draft."""

    def __enter__(self) -> Self:
        return self

    def begin(self, *, is_guarded: bool) -> None:
        """Accept the previous response. If no check awaits the new one, it outlasts a stop."""
        self.accept()
        self._is_guarded = is_guarded
        self._begin()

    def accept(self) -> None:
        self._end("confirm")

    def reject(self) -> None:
        self._end("retract")


class Question(Draft):
    """What an agent says while checks of the user's message are undecided."""

    def __init__(self, ctx: Context) -> None:
        super().__init__(ctx)
        self._undecided = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, _: object) -> None:
        if not _suspends(error):
            self._end("confirm" if error is None else "retract", question=error is not None)

    def expect(self, checks: int) -> None:
        """Wait for more checks to pass."""
        self._undecided += checks
        if self._undecided and not self._key:
            self._begin(question=True)

    def note_pass(self) -> None:
        self._undecided -= 1
        if not self._undecided:
            self._end("confirm")


def emit_reasoning(ctx: Context, text: str) -> None:
    """Show text to the chat's user as reasoning. It is not part of the task's result or of later
    prompts. Outside a chat, this does nothing."""
    if not isinstance(text, str):
        raise TypeError(f"reasoning must be text, not {type(text).__name__}")
    ctx.check_cancelled()
    mark_text(ctx._run, "reasoning", text)


def _suspends(error: BaseException | None) -> bool:
    """Return whether the handler will run again from its beginning, and then decide."""
    if isinstance(error, BaseExceptionGroup):
        return error.subgroup(TaskSuspended) is not None
    return isinstance(error, TaskSuspended | GeneratorExit)
