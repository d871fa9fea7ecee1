"""Traces of tasks and workflows on an in-memory cluster."""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
import sys
import threading
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import Span, TracerProvider
from opentelemetry.sdk.trace.sampling import ParentBased, TraceIdRatioBased
from structlog.testing import capture_logs

from agentnode import Agent, Context, PermanentError, TaskContext
from agentnode.base.tracing import start_export
from coord.client import InvalidArgumentError, Parent, TaskSpec, sync
from coord.client.tasks.tasks import SUBMIT
from coord.common.tracing.active import active_tracer
from coord.common.tracing.export import flush
from coord.core.domains import REGISTRY
from coord.core.invariants import check_state
from coord.core.machine import Machine
from coord.node.codec.kinds import ROWS
from coord.node.codec.tasks.commands import TaskKind
from coord.node.codec.tasks.traces import stored_trace
from coord.pb import task_pb2 as pb
from coord.pb.common_pb2 import TraceContext
from coord.pb.workflow_pb2 import StartWorkflowRequest
from coord.testing import LocalCluster
from tests.support.observers import Ledger
from tests.support.pages import Page, Shell
from tests.support.spans import Recorder, without_provider

TRACE_ID = "4bf92f3577b34da6a3ce929d0e0e4736"
PARENT = f"00-{TRACE_ID}-00f067aa0ba902b7-01"
ONE_NODE = {"name": "w", "nodes": {"a": {"queue": "q"}}}


@pytest.fixture
async def cluster() -> AsyncIterator[LocalCluster]:
    async with LocalCluster(seed=1) as running:
        yield running
        machine = running._server.state_machine.machine
        view = machine.freeze()
        rows = [row for rows in iter(lambda: view.next_rows(1_000), None) for row in rows]
        restored = Machine.from_rows(rows).state
        check_state(machine.state)
        check_state(restored)
        traces = [task.trace for task in machine.state.tasks.values()]
        assert [task.trace for task in restored.tasks.values()] == traces


@pytest.fixture
def recorder(monkeypatch: pytest.MonkeyPatch) -> Recorder:
    return Recorder(monkeypatch)


async def submit_with(cluster: LocalCluster, *parents: str, state: str = "", **spec: Any) -> None:
    """Submit a task as a client in another language does."""
    traces = [TraceContext(traceparent=one, tracestate=state) for one in parents]
    tasks = [pb.TaskSpec(queue="q", **spec)]
    await cluster.client._core.write(
        SUBMIT, lambda header: pb.SubmitRequest(header=header, tasks=tasks, traces=traces), None
    )


async def test_the_guide(cluster: LocalCluster, recorder: Recorder) -> None:
    page = Page("guides/middleware.md", "Trace with OpenTelemetry")
    guide = page.module()
    cluster.work(guide.agent, slots=1)
    assert await guide.handle_request("raft") == "NOTES ON RAFT"
    await cluster.settle()
    assert recorder.tree() == page.block("      step ask_model")
    assert recorder.values("process", "coord.task.outcome") == ["suspended", *["completed"] * 2]
    first, sent = recorder.named("process")[0], recorder.named("send")[0]
    assert (sent.kind, first.kind) == (trace.SpanKind.PRODUCER, trace.SpanKind.CONSUMER)
    assert [link.context.span_id for link in first.links] == [sent.context.span_id]
    task_id = sent.attributes["messaging.message.id"]
    shown = await Shell(cluster.client.endpoints).run(f"coord task get {task_id} -o json")
    assert {json.loads(shown)["trace_id"]} == recorder.trace_ids


async def test_retries_crashes_and_waits_repeat_no_step(
    cluster: LocalCluster, recorder: Recorder
) -> None:
    agent, runs = Agent(queue="q"), Ledger()

    def flaky() -> int:
        if len(runs) == 1:
            raise ValueError("not yet")
        return 1

    @agent.task()
    async def job(ctx: Context) -> None:
        runs.append(1)
        await ctx.once("pay", lambda: 1)
        await ctx.step(flaky)
        if len(runs) == 2:
            await cluster.crash()
        await ctx.sleep(60_000)

    handle = await job.submit()
    await cluster.advance(5)
    cluster.work(agent, workers=2)
    await handle.result()
    await cluster.settle()
    assert len(runs) == 4
    assert len(recorder.trace_ids) == 1
    assert recorder.values("effect pay", "coord.step.key") == ["pay"]
    assert recorder.values("step flaky", "error.type") == ["ValueError", None]
    failed = recorder.named("process")[0]
    assert (failed.status.is_ok, failed.attributes["error.type"]) == (False, "ValueError")
    queued = recorder.named("queue")[0]
    assert queued.end_time - queued.start_time >= 5e9


@pytest.mark.parametrize("traced_start", [True, False])
async def test_a_workflow_is_one_trace(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch, traced_start: bool
) -> None:
    agent = Agent(queue="q")

    @agent.task()
    async def items(ctx: Context) -> list[int]:
        return [1, 2]

    @agent.task()
    async def double(ctx: Context, n: int) -> int:
        return 2 * n

    @agent.task()
    async def tidy(ctx: Context, end: Any) -> None: ...

    @agent.workflow()
    def inner() -> Any:
        return double.map(items.node())

    @agent.workflow(on_exit=tidy)
    def outer() -> Any:
        return inner.node()

    recorder = Recorder(monkeypatch) if traced_start else None
    started = [await cluster.client.workflows.start(outer) for _ in range(2)]
    recorder = recorder or Recorder(monkeypatch)
    cluster.work(agent, workers=2)
    await cluster.advance(1)
    traces: dict[int, list[Any]] = {}
    for span in recorder.named("process"):
        place = span.attributes["coord.workflow.node"], span.attributes.get("coord.workflow.item")
        traces.setdefault(span.context.trace_id, []).append(place)
    expected = [("double", 0), ("double", 1), ("items", None), ("on_exit", None)]
    assert [sorted(one) for one in traces.values()] == [expected] * 2
    shown = {(await cluster.client.workflows.get(one.workflow_id)).trace_id for one in started}
    assert shown == (recorder.trace_ids if traced_start else {""})
    assert len(recorder.named("invoke_workflow outer")) == 2 * traced_start


async def test_spans_nest_in_plain_handlers_and_threads(
    cluster: LocalCluster, recorder: Recorder
) -> None:
    agent = Agent(queue="q")

    def library() -> None:
        recorder.tracer.start_span("http").end()

    async def in_thread() -> None:
        await asyncio.to_thread(library)

    @agent.task()
    async def child(ctx: Context) -> None:
        await ctx.step(in_thread)

    @agent.task()
    def job(ctx: TaskContext) -> None:
        ctx.step(library, key="own thread")
        with ThreadPoolExecutor(1) as pool:
            pool.submit(ctx.step, library, key="pool").result()
            pool.submit(ctx.start, child).result()

    cluster.work(agent)
    await (await job.submit()).result()
    await cluster.advance(1)
    assert recorder.tree() == (
        "send q\n  queue q\n  process q\n"
        "    step library\n      http\n    step library\n      http\n"
        "    send q\n      queue q\n      process q\n        step in_thread\n          http\n"
    )


async def test_callers_that_share_a_request_keep_their_traces(
    cluster: LocalCluster, recorder: Recorder
) -> None:
    client = cluster.client

    def blocking() -> str:
        with sync.Client() as own, recorder.tracer.start_as_current_span("caller"):
            return own.tasks.submit("q").task_id

    await asyncio.gather(*[client.tasks.submit("q") for _ in range(3)])
    await asyncio.to_thread(blocking)
    assert recorder.tree().endswith("caller\n  send q\n")
    sent = {one.attributes["messaging.message.id"]: one.context for one in recorder.named("send")}
    for task in await client.tasks.claim(["q"], max_tasks=4):
        span = sent.pop(task.task_id)
        assert task.traceparent.startswith(f"00-{span.trace_id:032x}-{span.span_id:016x}-")
    assert not sent


async def test_a_repeat_from_another_span_is_the_same_request(
    cluster: LocalCluster, recorder: Recorder
) -> None:
    client = cluster.client
    for existed in (False, True):
        task = await client.tasks.submit("q", idempotency_key="k")
        fork = await client.tasks.fork(task.task_id, after=0, idempotency_key="f")
        gang = await client.tasks.submit_gang([TaskSpec("g", idempotency_key=k) for k in "ab"])
        flow = await client.workflows.start(ONE_NODE, workflow_id="w")
        copy = await client.workflows.fork("w", "a", new_id="w2")
        assert [one.existed for one in (task, fork, gang[1], flow, copy)] == [existed] * 5
    shown = [await client.tasks.get(one.task_id) for one in (task, fork, gang[1])]
    shown += [await client.workflows.get(one) for one in ("w", "w2")]
    first = [f"{span.context.trace_id:032x}" for span in recorder.spans[:5]]
    assert [one.trace_id for one in shown] == first


def test_the_context_is_in_no_digest_and_is_ignored_by_older_levels() -> None:
    context, tasks = TraceContext(traceparent=PARENT), [pb.TaskSpec(queue="q")]
    submit, start = ROWS[TaskKind.SUBMIT_TASKS].decode, ROWS[162].decode
    for plain, traced in [
        (
            submit(pb.SubmitRequest(tasks=tasks)),
            submit(pb.SubmitRequest(tasks=tasks, traces=[context])),
        ),
        (start(StartWorkflowRequest()), start(StartWorkflowRequest(trace=context))),
    ]:
        assert plain != traced
        for legacy in (False, True):
            assert REGISTRY.digest_of(plain, legacy) == REGISTRY.digest_of(traced, legacy)
        assert REGISTRY.newer_field(traced, 7) is None
        REGISTRY.trim(traced, 7)
        assert plain == traced


async def test_children_of_an_untraced_worker_stay_in_the_trace(cluster: LocalCluster) -> None:
    client = cluster.client
    await submit_with(cluster, PARENT, state="a=b, c=d")
    (task,) = await client.tasks.claim(["q"])
    parent = Parent(task.task_id, task.fencing_token)
    await client.tasks.submit_many([TaskSpec("q")], parent=parent)
    await client.workflows.start(ONE_NODE, parent=parent)
    children = await client.tasks.claim(["q"], max_tasks=2)
    assert [(one.traceparent, one.tracestate) for one in children] == [(PARENT, "a=b, c=d")] * 2


@pytest.mark.parametrize(
    ("parent", "state", "stored"),
    [
        (f" {PARENT}\t", "a=b", f"{PARENT} a=b"),
        (f"01{PARENT[2:]}-more", "", PARENT),
        (PARENT, "a" * 513, PARENT),
        (PARENT, "a=\x00", PARENT),
        (PARENT, "a=é", PARENT),
        (f"{PARENT}-more", "a=b", ""),
        (f"{PARENT}\n", "", ""),
        (f"ff{PARENT[2:]}", "", ""),
        (PARENT.upper(), "", ""),
        (PARENT.replace(TRACE_ID, "0" * 32), "", ""),
        (PARENT.replace("00f067aa0ba902b7", "0" * 16), "", ""),
        (PARENT[:-1], "", ""),
    ],
)
def test_contexts_are_read_as_the_standard_says(parent: str, state: str, stored: str) -> None:
    assert stored_trace(parent, state) == stored


async def test_a_malformed_context_does_not_harm_its_task(
    cluster: LocalCluster, recorder: Recorder
) -> None:
    agent = Agent(queue="q")
    agent.task(name="t")(_nothing)
    await submit_with(cluster, "garbage" * 1_000, type="t")
    await submit_with(cluster, PARENT, state="=,,=", type="t")
    with pytest.raises(InvalidArgumentError, match="one for each task"):
        await submit_with(cluster, PARENT, PARENT)
    cluster.work(agent)
    await cluster.advance(1)
    assert recorder.values("process", "coord.task.outcome") == ["completed"] * 2
    assert len(recorder.trace_ids - {TRACE_ID}) == 1


async def _nothing(ctx: Context) -> int:
    return await ctx.step(int)


async def test_untraced_runs_are_sampled_whole(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    agent = Agent(queue="q")

    @agent.task()
    async def job(ctx: Context) -> None:
        await ctx.sleep(60_000)

    await cluster.client.tasks.submit_many([TaskSpec("q", type="job")] * 16)
    recorder = Recorder(monkeypatch, sampler=ParentBased(TraceIdRatioBased(0.5)))
    cluster.work(agent)
    await cluster.advance(70)
    assert 0 < len(recorder.trace_ids) < 16
    assert len(recorder.named("process")) == 2 * len(recorder.trace_ids)


@pytest.mark.parametrize("faulty", [(ParentBased, "should_sample"), (Span, "end")])
async def test_a_faulty_provider_fails_no_task(
    cluster: LocalCluster,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
    faulty: tuple[type, str],
) -> None:
    def explode(*arguments: Any, **options: Any) -> None:
        raise PermanentError("a bug")

    Recorder(monkeypatch)
    monkeypatch.setattr(*faulty, explode)
    agent = Agent(queue="q")
    job = agent.task()(_nothing)
    cluster.work(agent)
    assert await (await job.submit()).result() == 0
    assert caplog.text.count("spans may be missing") == 1


def test_a_flush_does_not_wait_for_a_collector_that_hangs(recorder: Recorder) -> None:
    answered = threading.Event()
    recorder.provider.force_flush = answered.wait
    flush(0.01)
    flush(0)
    (thread,) = [one for one in threading.enumerate() if one.name == "coord-trace-flush"]
    answered.set()
    thread.join()


@pytest.mark.parametrize(
    ("variables", "service", "warning"),
    [
        ({}, "", ""),
        ({"TRACES_EXPORTER": "console"}, "agentnode", ""),
        ({"EXPORTER_OTLP_ENDPOINT": "http://127.0.0.1:1", "SERVICE_NAME": "mine"}, "mine", ""),
        ({"EXPORTER_OTLP_ENDPOINT": "http://127.0.0.1:1", "TRACES_EXPORTER": "none"}, "", ""),
        ({"TRACES_EXPORTER": "console", "SDK_DISABLED": "TRUE"}, "", ""),
        ({"TRACES_EXPORTER": "zipkin"}, "", "must be otlp, console or none"),
        ({"TRACES_EXPORTER": "otlp", "EXPORTER_OTLP_PROTOCOL": "udp"}, "", "http/protobuf or grpc"),
        ({"TRACES_EXPORTER": "console", "BSP_MAX_QUEUE_SIZE": "-1"}, "", "is invalid"),
    ],
)
def test_the_variables_decide_about_the_export(
    monkeypatch: pytest.MonkeyPatch, variables: dict[str, str], service: str, warning: str
) -> None:
    without_provider(monkeypatch)
    for name in [name for name in os.environ if name.startswith("OTEL_")]:
        monkeypatch.delenv(name)
    for name, value in variables.items():
        monkeypatch.setenv(f"OTEL_{name}", value)
    with capture_logs() as logs:
        start_export()
    assert [warning in one["why"] for one in logs] == [True] * bool(warning)
    assert (active_tracer() is not None) == bool(service)
    if service:
        provider = trace.get_tracer_provider()
        assert provider.resource.attributes["service.name"] == service
        provider.shutdown()


def test_the_provider_of_the_application_is_kept(monkeypatch: pytest.MonkeyPatch) -> None:
    without_provider(monkeypatch)
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://127.0.0.1:1")
    Page("guides/middleware.md", "Trace with OpenTelemetry").module().set_up_tracing()
    own = trace.get_tracer_provider()
    assert isinstance(own, TracerProvider)
    start_export()
    assert active_tracer().provider is own
    own.shutdown()


def test_a_missing_extra_is_a_warning(monkeypatch: pytest.MonkeyPatch) -> None:
    without_provider(monkeypatch)
    monkeypatch.setenv("OTEL_TRACES_EXPORTER", "console")
    monkeypatch.setitem(sys.modules, "opentelemetry.sdk.trace", None)
    with capture_logs() as logs:
        start_export()
    assert "pip install 'opentelemetry-sdk>=" in logs[0]["why"]


_UNTRACED = """
import asyncio, sys
from agentnode import Agent
from agentnode.base.tracing import start_export
from coord.testing import LocalCluster

agent = Agent()

@agent.task()
async def job(ctx) -> int:
    return await ctx.step(int)

async def main():
    start_export()
    async with LocalCluster() as cluster:
        cluster.work(agent)
        await (await job.submit()).result()

asyncio.run(main())
assert not [name for name in sys.modules if name.startswith("opentelemetry")]
"""


@pytest.mark.slow
def test_nothing_is_imported_without_a_provider() -> None:
    clean = {name: value for name, value in os.environ.items() if not name.startswith("OTEL_")}
    subprocess.run([sys.executable, "-c", _UNTRACED], check=True, env=clean)
