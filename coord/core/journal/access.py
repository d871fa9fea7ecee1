"""What writers of journals need."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from coord.core.base.access import Access, Need, Span, Thing, Verb, only
from coord.core.journal.commands import ForkTask, WriteJournal
from coord.core.state import State
from coord.core.tasks.access import HOLDS, limits_of_task, span_of_task


def _source(state: State, namespace: str, command: ForkTask) -> Iterable[Span]:
    return (span_of_task(state, namespace, command.task_id),)


def _limits(state: State, namespace: str, command: ForkTask) -> Iterable[Span]:
    return [only(name) for name in limits_of_task(state, namespace, command.task_id)]


def _task_id(command: ForkTask) -> str:
    return command.task_id


_FORKS: Final = (
    Need(Verb.READ, Thing.QUEUE, _source),
    Need(Verb.SUBMIT, Thing.QUEUE, _source),
    Need(Verb.USE, Thing.LIMIT, _limits),
)

ACCESS: Final[dict[type, Access]] = {
    WriteJournal: Access("coord.v1.Journal/Write", HOLDS),
    ForkTask: Access("coord.v1.Journal/Fork", _FORKS, _task_id),
}
