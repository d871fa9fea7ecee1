"""Running a graph as a task.

A run consists of turns, each of which lasts until the graph ends, is interrupted or is paused.
A turn is a step of the task, so a restarted handler sees the same questions and the same result.
Within a turn, the checkpoints say where to continue."""

from __future__ import annotations

import base64
import copy
import json
import uuid
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, Final, get_args

from langchain_core.messages import AIMessage, BaseMessage
from langchain_core.runnables.config import merge_configs
from langgraph.errors import is_invalid_resume
from langgraph.store.memory import InMemoryStore
from langgraph.types import Command, StreamMode

from agentnode import AsyncTaskContext, PermanentError, WaitTimeoutError
from agentnode.handler.adapters import (
    ask_person,
    distinct_steps,
    has_legacy_journal,
    is_first_question,
    is_from_file,
    is_kept,
    is_offline,
    is_spared,
    may_park_later,
    park,
    recorded_steps,
    records_inputs,
    resume_by_node,
    source_of,
    warn_of_state,
    warn_once,
    was_asked,
    was_parked,
    with_input,
    write_aside,
)
from coord.client.durations import Duration
from coord.integrations.langgraph.answers import AnswerGuard, SkippedQuestionError, as_json
from coord.integrations.langgraph.files import continue_files, guard_files
from coord.integrations.langgraph.fingerprint import Fingerprint, fingerprint_of
from coord.integrations.langgraph.nodes import current_node
from coord.integrations.langgraph.pausing import GraphPausedError, PauseGate
from coord.integrations.langgraph.prompts import PromptRecorder
from coord.integrations.langgraph.saver import CoordSaver
from coord.integrations.langgraph.serializer import DeclaredSerializer
from coord.integrations.langgraph.usage import UsageRecorder
from coord.integrations.tool_state import explaining_waits, unchanged
from coord.integrations.usage import Budgets, check_budgets, rate_limits

_RUN: Final = "coord_run"  # in the metadata of each checkpoint
_EDITS: Final = ("update", "fork")  # the sources of checkpoints that `update_state` writes
_MAX_CHANGES: Final = 2  # of one question, before the next one parks the run
_CHUNK_CHARS: Final = 16_000  # at most 64 KiB in UTF-8


class Audience(ABC):
    """As the `stream` of a run, this takes over its output and the answers to its interrupts.
    `identity` stands for the run's input, which may then differ on replay."""

    identity: object

    @abstractmethod
    def show(self, namespace: tuple[str, ...], mode: str, data: Any) -> None:
        """Take an event of the graph's stream."""

    @abstractmethod
    async def answer(self, question: Mapping[str, Any], timeout_ms: Duration | None) -> Any:
        """Wait durably for the answer to an interrupt."""

    @abstractmethod
    def may_ask_again(self, value: Any) -> bool:
        """Return whether a question may be repeated if unchanged code then asks another. If not,
        the node must check that the answer is for its question."""


async def run_graph(
    ctx: AsyncTaskContext,
    graph: Any,
    input: Any,  # noqa: A002 - LangGraph's name
    *,
    thread_id: str | None = None,
    config: Mapping[str, Any] | None = None,
    context: Any = None,
    budget: Budgets = None,
    signal: str = "resume",
    accept: Callable[[Any, Any], bool] | None = None,
    timeout_ms: Duration | None = None,
    stream: bool = True,
    stream_mode: str | Sequence[str] = (),
) -> Any:
    """Run a compiled graph to its end in this task, and return its output.

    The input is applied once. After a crash or a failed attempt, the graph continues from its last
    checkpoint. A graph without a checkpointer gets a `CoordSaver`. The thread is `thread_id`, or
    that of `config`, or else a new one that is deleted when the graph ends, or with the task.

    An `interrupt` suspends the task until it gets a signal, whose value is the answer. The signal
    is named after the question's ID. For the task's first question, it may be named `signal`.
    WaitTimeoutError is raised after `timeout_ms`. The wait starts again if `accept(question,
    answer)` is false, or if the answer does not match the interrupt's `response_schema`.

    If the node asks something else when it resumes, that question is asked with a new ID. The task
    is parked if it keeps changing, or if a deploy has removed the question.

    The text of the models' answers and each interrupt go to `ctx.emit`, unless `stream` is false.
    Their token usage is charged to `budget`, and their rate-limit errors raise `Overloaded`.

    `stream_mode` replaces `graph.astream`. The events of these modes go to `ctx.emit` too, as
    `{"type": MODE, "ns": SUBGRAPH_PATH, "data": JSON}`.
    """
    if not isinstance(ctx, AsyncTaskContext):
        raise PermanentError(
            "run_graph needs the context of an async handler as its first argument"
        )
    check = partial(warn_of_state, ctx, home="the graph's state")
    graph, code = _checked(graph), fingerprint_of(graph, source_of(ctx), check)
    modes = _checked_modes(stream_mode)
    given = dict((config or {}).get("configurable") or {})
    if given.get("checkpoint_id"):
        raise PermanentError(
            "run_graph continues the latest checkpoint: to branch off another, await"
            " graph.aupdate_state in a step, and leave checkpoint_id out of the config"
        )
    named = given.get("thread_id") if thread_id is None else thread_id
    usage, saver = UsageRecorder(ctx, check_budgets(budget)), graph.checkpointer

    async def begin_graph(thread: str | None, **data: object) -> tuple[str, str]:
        """Return an ID for this run, and the checkpoint that is the latest now. `data` only
        identifies the step."""
        latest = None if thread is None else await saver.aget_tuple(_latest_of(thread))
        return uuid.uuid4().hex, "" if latest is None else latest.checkpoint["id"]

    identity: dict[str, Any] = {}
    if not has_legacy_journal(ctx):
        known = _copied(stream.identity if isinstance(stream, Audience) else input, ids=False)
        identity = {"input": known, "context": context, "configurable": given}
        input = _copied(input)  # noqa: A001 - a replay would not repeat the graph's changes to it
    run_id, start = await ctx.step(begin_graph, None if named is None else str(named), **identity)
    if named is not None:
        await continue_files(ctx, partial(saver.aget_tuple, _latest_of(str(named))), run_id)
    thread = f"{ctx.task_id}-{run_id}" if named is None else str(named)
    config = merge_configs(config, {"configurable": {"thread_id": thread}, "callbacks": [usage]})
    if records_inputs(ctx):
        config = merge_configs(config, {"callbacks": [PromptRecorder(ctx)]})
    run = _Run(
        ctx,
        graph,
        input,
        config,
        context,
        stream,
        modes,
        run_id,
        start,
        code,
        named is None,
        signal,
    )
    may_park_later(ctx, run.why_undecided)
    answers: dict[str, Any] = {}
    while True:
        with distinct_steps(ctx):
            function = with_input(run.turn, "langgraph", partial(run.input_of_turn, answers))
            turn = await ctx.step(function, answers, key=f"langgraph/{run.id}/{run.turns}")
        run.turns, run.was_paused = run.turns + 1, "paused" in turn
        if run.was_paused:  # the next turn waits for the resume, and may still need the answers
            continue
        if not turn["interrupts"]:
            if named is None and not is_offline(ctx):
                await saver.adelete_thread(thread)
                await saver._set_owned(thread, owned=False)
            form, data = turn["output"]
            serde = DeclaredSerializer(graph) if is_from_file(ctx) else saver.serde
            return serde.loads_typed((form, base64.b64decode(data)))
        answers = {}
        run.note_questions(turn)
        for question in turn["interrupts"]:
            answer = await run.answer(question, "needs_id" in turn, accept, timeout_ms)
            answers[_interrupt_of(question)] = answer


def _copied(value: Any, *, ids: bool = True) -> Any:
    """Return a deep copy, with or without the IDs that its messages have drawn at random."""
    copies: dict[int, Any] = {}
    try:
        value = copy.deepcopy(value, copies)
    except TypeError, copy.Error:  # a channel without checkpoints may hold a client
        return value
    for one in () if ids else copies.values():
        if isinstance(one, BaseMessage) and "id" not in one.model_fields_set:
            one.id = None
    return value


def _checked_modes(stream_mode: str | Sequence[str]) -> list[str]:
    modes = [stream_mode] if isinstance(stream_mode, str) else list(stream_mode)
    if not set(modes) <= set(known_modes := get_args(StreamMode)):
        raise PermanentError(f"stream_mode must be among {known_modes}, not {stream_mode!r}")
    return modes


def _checked(graph: Any) -> Any:
    if not hasattr(graph, "astream") or not hasattr(graph, "checkpointer"):
        raise PermanentError(f"run_graph needs a compiled graph, not {type(graph).__name__}")
    for one in graph, *(inner for _, inner in graph.get_subgraphs(recurse=True)):
        # Continuing after a crash would pass such a breakpoint without an answer.
        if getattr(one, "interrupt_before_nodes", ()) or getattr(one, "interrupt_after_nodes", ()):
            raise PermanentError(
                "run_graph does not support interrupt_before and interrupt_after:"
                " call interrupt() in the node instead"
            )
    if graph.checkpointer is None:
        return graph.copy({"checkpointer": CoordSaver()})
    if not isinstance(graph.checkpointer, CoordSaver):
        raise PermanentError(
            f"run_graph needs a CoordSaver, not {type(graph.checkpointer).__name__}:"
            " compile the graph with checkpointer=CoordSaver(), or with none"
        )
    return graph


@dataclass
class _Run:
    """One call of `run_graph`. `start` is the checkpoint that was the latest when it began."""

    ctx: AsyncTaskContext
    graph: Any
    input: Any
    config: Any
    context: Any
    stream: bool | Audience
    modes: list[str]
    id: str
    start: str
    code: Fingerprint
    owns_thread: bool
    signal: str
    turns: int = 0
    was_paused: bool = False  # the last turn
    asking_code: Fingerprint | None = None  # that of the last turn, if its record has one
    questions: dict[str, Any] = field(default_factory=dict)  # as last shown, by interrupt ID
    last_ids: dict[str, str] = field(default_factory=dict)  # of the last turn's questions, likewise
    changes: Counter[str] = field(default_factory=Counter)  # of each question's value, likewise

    @property
    def thread(self) -> str:
        return self.config["configurable"]["thread_id"]

    def input_of_turn(self, answers: dict[str, Any]) -> dict[str, Any]:
        return {"answers": answers} if self.turns else {"input": self.input}

    async def turn(self, answers: dict[str, Any]) -> dict[str, Any]:
        if isinstance(self.graph.store, InMemoryStore):
            warn_once(self.ctx, "store", "a restart empties an InMemoryStore: use CoordStore()")
        if self.owns_thread:
            await self.graph.checkpointer._set_owned(self.thread, owned=True)
        resume_by_node(self.ctx, partial(current_node, self.ctx))
        guarded = replace(self, graph=guard_files(self.ctx, self.graph, self.id))
        try:
            return await guarded._turn(answers)
        except GraphPausedError:
            await write_aside(self.ctx, "the paused graph", self.turns)
            # No "interrupts": an empty list stands for the graph's end.
            return {"paused": True}
        except AttributeError as error:
            if error.name != "_put_checkpoint_fut":
                raise
            raise PermanentError(
                "LangGraph cannot run a subgraph with checkpointer=False under run_graph, which"
                " saves a checkpoint after every step: compile the subgraph without that argument"
            ) from error

    async def _turn(self, answers: dict[str, Any]) -> dict[str, Any]:
        with rate_limits(), unchanged(self.ctx, self.context), explaining_waits("call interrupt()"):
            if not await self._has_begun():
                output, interrupts = await self._invoke(self.input)
            elif answers and self.asking_code != self.code:
                output, interrupts = await self._resume_after_deploy(answers)
            else:
                output, interrupts = await self._resume_unchanged(answers)
        if not interrupts:
            form, data = self.graph.checkpointer.serde.dumps_typed(output)
            return {"interrupts": [], "output": [form, base64.b64encode(data).decode()]}
        questions = [self._with_id(_question(one)) for one in interrupts.values()]
        for question in questions:
            await self._check_stable(question)
        for question in questions if self.stream and not isinstance(self.stream, Audience) else ():
            try:
                self.ctx.emit({"interrupt": question})
            except ValueError:  # too large; the journal has it
                self.ctx.emit({"interrupt": {"id": question["id"]}})
        turn = {"interrupts": questions, "code": self.code}
        is_first = all(is_first_question(self.ctx, self.signal, one["id"]) for one in questions)
        return turn if is_first or is_spared(self.ctx) else {**turn, "needs_id": True}

    def _with_id(self, question: dict[str, Any]) -> dict[str, Any]:
        """Give a question an ID that no other has had. LangGraph's ID only stands for a position in
        a node. A question that is repeated because of an invalid answer keeps its ID."""
        interrupt = question["id"]
        if is_spared(self.ctx) or not was_asked(self.ctx, interrupt):
            return question
        own = f"{interrupt}-{self.id[:8]}-{self.turns}"
        if not self._has_changed(question):
            own = self.last_ids.get(interrupt, own)
        return question if own == interrupt else {**question, "id": own, "interrupt_id": interrupt}

    def _has_changed(self, question: Mapping[str, Any]) -> bool:
        value = question["value"]
        return bool(self.questions.get(_interrupt_of(question), value) != value)

    def note_questions(self, turn: Mapping[str, Any]) -> None:
        """Remember what a turn has asked."""
        asked = {_interrupt_of(one): one for one in turn["interrupts"]}
        self.changes.update(key for key, one in asked.items() if self._has_changed(one))
        self.asking_code = turn.get("code")
        self.questions.update({key: one["value"] for key, one in asked.items()})
        self.last_ids = {key: one["id"] for key, one in asked.items()}
        is_first_question(self.ctx, self.signal, turn["interrupts"][0]["id"])  # as in `_turn`

    async def answer(
        self,
        question: Mapping[str, Any],
        needs_id: bool,
        accept: Callable[[Any, Any], bool] | None,
        timeout_ms: Duration | None,
    ) -> Any:
        """Wait for an acceptable answer to an interrupt."""
        if isinstance(self.stream, Audience):
            return await self.stream.answer(question, timeout_ms)
        own = question["id"]
        names = [own] if needs_id else [self.signal, own]
        outdated = [one for one in (self.signal, _interrupt_of(question)) if one not in names]
        ask_person(self.ctx, own, outdated)
        key, ignored = f"langgraph/{self.id}/{self.turns}/{own}", 0
        while True:
            try:
                event = await self.ctx.wait_any(
                    *names, timeout_ms=timeout_ms, key=f"{key}/{ignored}"
                )
            except WaitTimeoutError:
                raise WaitTimeoutError(
                    f"thread {self.thread!r} got no signal {names[0]!r} in time for its interrupt"
                    f" {question['value']!r:.200}"
                ) from None
            if accept is None or accept(question["value"], event.value):
                return event.value
            self.ctx.logger.warning("answer ignored: `accept` rejected it", thread=self.thread)
            ignored += 1

    def why_undecided(self) -> str:
        """Return why the next turn may park the run, or ""."""
        prefix = f"langgraph/{self.id}/"
        turns = [
            one
            for key, one in recorded_steps(self.ctx)
            if key.removeprefix(prefix).isdigit() and key.startswith(prefix)
        ]
        last: Any = next((one for one in map(json.loads, turns[::-1]) if "paused" not in one), {})
        if not last.get("interrupts") or last.get("code") == self.code:
            return ""
        return "the graph has changed, and only running it shows whether it keeps its interrupt"

    async def _has_begun(self) -> bool:
        """Return whether the thread has this run's input. Raises if it has moved on since."""
        saver = self.graph.checkpointer
        latest = await saver.aget_tuple(_latest_of(self.thread))
        if latest is not None and latest.metadata.get(_RUN) == self.id:
            return True
        if latest is not None and latest.checkpoint["id"] == self.start:
            return bool(self.questions)  # a run that continues a thread may be interrupted in place
        if not self.turns:
            own = saver.alist(_latest_of(self.thread), filter={_RUN: self.id}, limit=1)
            if not [one async for one in own]:
                return False
        if latest is not None and latest.metadata.get("source") in _EDITS:
            return True
        if latest is None:
            raise PermanentError(
                f"thread {self.thread!r} was deleted while this run was unfinished, or this task is"
                " a fork, which does not copy a thread: submit the task again"
            )
        raise PermanentError(
            f"thread {self.thread!r} was continued by another run while this one was unfinished:"
            " give the tasks of a thread one concurrency key, with strategy='ordered' (the options"
            " of @agent.task apply only to the function's own submit, not to the CLI, HTTP or MCP)"
        )

    async def _resume_unchanged(self, answers: Mapping[str, Any]) -> tuple[Any, dict[str, Any]]:
        """Resume with each answer bound to its question. Unchanged code may ignore an answer,
        because it may ask only until some condition is met."""
        if not answers or is_spared(self.ctx):
            return await self._resume(answers)
        guarded = {
            key: value
            for key, value in self.questions.items()
            if not isinstance(self.stream, Audience) or self.stream.may_ask_again(value)
        }
        graph = await AnswerGuard(guarded).attach(self.graph, self.thread, ())
        return await replace(self, graph=graph)._resume(answers)

    async def _check_stable(self, question: Mapping[str, Any]) -> None:
        """Park instead of asking forever. New code, which may be the fix, asks once more."""
        interrupt = _interrupt_of(question)
        if self.changes[interrupt] < _MAX_CHANGES or not self._has_changed(question):
            return
        reason = self._why_unstable(interrupt)
        is_edited = self.asking_code != self.code and was_parked(self.ctx, reason)
        if not (is_edited or is_kept(self.ctx, reason) or is_spared(self.ctx)):
            await park(self.ctx, reason)

    def _why_unstable(self, interrupt: str) -> str:
        return (
            f"the question of interrupt {interrupt} ({self.questions[interrupt]!r:.100}) changes"
            f" whenever its node resumes, most recently in turn {self.turns}, so no answer can"
            " apply. Compute the time, a random value or a model's text in an earlier node or in"
            " ctx.step, and deploy that. --keep asks once more"
        )

    async def _resume_after_deploy(self, answers: Mapping[str, Any]) -> tuple[Any, dict[str, Any]]:
        """Resume with each answer bound to its question, and park if one is ignored."""
        needed = {one for one in answers if not is_kept(self.ctx, self._why_parked(one))}
        guard = AnswerGuard(self.questions)
        try:
            await self._check_nodes(needed)
            graph = await guard.attach(self.graph, self.thread, needed)
            output, interrupts = await replace(self, graph=graph)._resume(answers)
            guard.check_end(interrupts)
        except SkippedQuestionError as error:
            await park(self.ctx, self._why_parked(error.args[0]))
        return output, interrupts

    async def _check_nodes(self, needed: set[str]) -> None:
        """Do not start a waiting node that may act without asking: one that has lost a call of
        `interrupt`, or that has skipped its question before."""
        before = self.asking_code["interrupts"] if self.asking_code else {}
        for task in (await self.graph.aget_state(_latest_of(self.thread))).tasks:
            asks_less = self.code["interrupts"].get(task.name, 0) < before.get(task.name, 0)
            for question in sorted(needed.intersection(one.id for one in task.interrupts)):
                if asks_less or was_parked(self.ctx, self._why_parked(question)):
                    raise SkippedQuestionError(question)

    def _why_parked(self, question: str) -> str:
        return (
            f"version {self.code['digest']} of the graph may ignore the answer to interrupt"
            f" {question} ({self.questions[question]!r:.100}), because its node was removed or asks"
            " fewer questions. --keep continues anyway; --rerun cannot rewind a graph"
        )

    async def _resume(self, answers: Mapping[str, Any]) -> tuple[Any, dict[str, Any]]:
        if not answers:
            return await self._invoke(None)
        state = await self.graph.aget_state(_latest_of(self.thread))
        pending = {one.id for one in state.interrupts}
        if self.ctx.attempt > 1 or self.was_paused or any(task.error for task in state.tasks):
            # A node may have taken its answer and then failed. LangGraph would use the same answer
            # for its next interrupt too, so see which ones the graph still asks for.
            output, interrupts = await self._invoke(None)
            if not interrupts.keys() & answers.keys():
                return output, interrupts
            pending = set(interrupts)
        wanted = {key: answer for key, answer in answers.items() if key in pending}
        try:
            return await self._invoke(Command(resume=wanted) if wanted else None)
        except ValueError as error:
            if not is_invalid_resume(error):
                raise
            self.ctx.logger.warning(
                "answer ignored: it does not match response_schema", thread=self.thread
            )
        return await self._invoke(None)  # LangGraph has not saved it, and asks again

    async def _invoke(self, given: Any) -> tuple[Any, dict[str, Any]]:
        """Run the graph until it stops. Return its output, and its interrupts by ID."""
        with PauseGate(self.ctx, self.graph.checkpointer, self.thread) as gate:
            return await self._stream(given, gate)

    async def _stream(self, given: Any, gate: PauseGate) -> tuple[Any, dict[str, Any]]:
        output, interrupts = None, {}
        needed = ["values", "updates", *(["messages"] if self.stream else [])]
        async for namespace, mode, data in self.graph.astream(
            given,
            merge_configs(self.config, {"metadata": {_RUN: self.id}, "callbacks": gate.callbacks}),
            control=gate.control,
            context=self.context,
            stream_mode=sorted({*needed, *self.modes}),
            output_keys=self.graph.output_channels,
            subgraphs=True,
            durability="sync",
        ):
            if mode in self.modes:
                try:
                    self.ctx.emit({"type": mode, "ns": namespace, "data": as_json(data)})
                except ValueError:
                    self.ctx.emit({"type": mode, "ns": namespace, "omitted": True})
            if mode not in needed:
                continue
            if isinstance(self.stream, Audience):
                self.stream.show(namespace, mode, data)
            elif mode == "messages":
                text = str(data[0].text) if isinstance(data[0], AIMessage) else ""
                for start in range(0, len(text), _CHUNK_CHARS):
                    self.ctx.emit(text[start : start + _CHUNK_CHARS])
            if mode == "values" and not namespace:
                output = data
            elif not namespace and isinstance(data, dict):
                interrupts.update({one.id: one for one in data.get("__interrupt__", ())})
        return output, interrupts


def _latest_of(thread: str) -> dict[str, Any]:
    return {"configurable": {"thread_id": thread, "checkpoint_ns": ""}}


def _interrupt_of(question: Mapping[str, Any]) -> str:
    """Return LangGraph's ID for a question."""
    return str(question.get("interrupt_id", question["id"]))


def _question(interrupt: Any) -> dict[str, Any]:
    question = {"id": interrupt.id, "value": as_json(interrupt.value)}
    if interrupt.response_schema is not None:
        question["response_schema"] = as_json(interrupt.response_schema)
    return question
