"""The binding of answers to their questions.

LangGraph resumes a node by running it again, and gives the nth answer to its nth `interrupt`,
whatever that now asks. An answer that no `interrupt` takes is dropped. LangGraph has no hook for
either, so the checks are made through the checkpointer."""

from __future__ import annotations

import copy
import sys
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import aclosing
from functools import partial
from typing import Any

from langgraph._internal._constants import CONFIG_KEY_SEND, RESUME
from langgraph.pregel._task_status import CONTROL_WRITES, read_task_statuses
from langgraph.types import _interrupt_id, interrupt
from pydantic_core import to_jsonable_python


class SkippedQuestionError(Exception):
    """The graph tried to continue without the answer to the interrupt whose ID is the argument."""


class AnswerGuard:
    """Guards one turn. `questions` has the value that was shown for each interrupt ID."""

    def __init__(self, questions: Mapping[str, Any]) -> None:
        self._questions = questions
        # For each answer that is not taken yet, the IDs of the tasks and checkpoints that wait.
        self._waiting: dict[str, set[str]] = {}

    async def attach(self, graph: Any, thread: str, answered: Collection[str]) -> Any:
        """Return a copy of a graph whose nodes get only answers to the questions that they ask.
        It raises SkippedQuestionError instead of saving a step that has ignored the answer to one
        of the `answered` interrupts."""
        inner = graph.checkpointer
        if answered:
            await self._find_waiting(inner, thread, answered)

        async def aget_tuple(config: Any) -> Any:
            return self._with_answers(await inner.aget_tuple(config))

        def checked_put(put: Callable[..., Any], config: Any, *rest: Any) -> Any:
            self._check_not_waiting(config["configurable"].get("checkpoint_id"))
            return put(config, *rest)

        def checked_writes(
            put: Callable[..., Any],
            config: Any,
            writes: Sequence[Any],
            task: str,
            task_path: str = "",
        ) -> Any:
            if any(channel not in CONTROL_WRITES for channel, _ in writes):
                self._check_not_waiting(task)
            return put(config, writes, task, task_path)

        saver = copy.copy(inner)
        saver.get_tuple = lambda config: self._with_answers(inner.get_tuple(config))
        saver.aget_tuple = aget_tuple
        saver.put = partial(checked_put, inner.put)
        saver.aput = partial(checked_put, inner.aput)
        saver.put_writes = partial(checked_writes, inner.put_writes)
        saver.aput_writes = partial(checked_writes, inner.aput_writes)
        return graph.copy({"checkpointer": saver})

    def check_end(self, asked: Collection[str]) -> None:
        """Raise SkippedQuestionError if an answer was neither taken nor asked for again."""
        for question in self._waiting:
            if question not in asked:
                raise SkippedQuestionError(question)

    async def _find_waiting(self, saver: Any, thread: str, answered: Collection[str]) -> None:
        """Read the current step with its subgraphs. A crashed attempt may have taken answers."""
        taken, namespaces = set(), set()
        async with aclosing(saver.alist({"configurable": {"thread_id": thread}})) as newest_first:
            async for saved in newest_first:
                namespace = saved.config["configurable"]["checkpoint_ns"]
                for task, status in read_task_statuses(saved.pending_writes).items():
                    for one in status.interrupts:
                        self._waiting.setdefault(one.id, set()).update(
                            [task, saved.checkpoint["id"]]
                        )
                        if status.finished or namespace in namespaces or one.id not in answered:
                            taken.add(one.id)
                if not namespace:
                    break
                namespaces.add(namespace)
        for question in taken:
            del self._waiting[question]

    def _check_not_waiting(self, waiter: str) -> None:
        for question, waiters in list(self._waiting.items()):
            if waiter in waiters:
                raise SkippedQuestionError(question)

    def _with_answers(self, saved: Any) -> Any:
        if saved is None:
            return None
        writes = saved.pending_writes
        tasks = [key for key, one in read_task_statuses(writes).items() if one.pending_interrupts]
        given = {task: value for task, channel, value in writes if channel == RESUME}
        rest = [write for write in writes if write[1] != RESUME or write[0] not in tasks]
        answers = [(task, RESUME, _Answers(given.get(task, ()), self._take)) for task in tasks]
        return saved._replace(pending_writes=rest + answers)

    def _take(self, answers: list[Any], index: int, value: Any, config: Mapping[str, Any]) -> None:
        """If a question has changed, drop the answers from there on, so that it is asked again."""
        ids = [_interrupt_id(config["checkpoint_ns"], at) for at in range(index, len(answers))]
        if ids and ids[0] in self._questions and self._questions[ids[0]] != as_json(value):
            del answers[index:]
            config[CONFIG_KEY_SEND]([(RESUME, list(answers))])
            ids.append(_interrupt_id(config["checkpoint_ns"], index + len(ids)))  # if unanswered
        else:
            del ids[1:]
        for question in ids:
            self._waiting.pop(question, None)


class _Answers(list[Any]):
    """The answers of a task. `interrupt` tests this list before it takes one, which is the only
    moment at which the question can be seen."""

    def __init__(self, answers: Sequence[Any], take: Callable[..., None]) -> None:
        super().__init__(answers)
        self._take = take

    def __bool__(self) -> bool:
        caller = sys._getframe(1)
        if caller.f_code is interrupt.__code__:
            names = caller.f_locals
            self._take(self, names["idx"], names["value"], names["conf"])
        return len(self) > 0


def as_json(value: Any) -> Any:
    """Return a question as the journal shows it."""
    return to_jsonable_python(value, bytes_mode="base64", inf_nan_mode="null", fallback=repr)
