"""Blobs and large workflow inputs in simulated clusters, in the profile `values`.

Each client replaces and deletes a blob of its own, submits tasks with pointers, abandons uploads,
publishes files of the tasks that it holds, and starts workflows that map over a list on disk, which
the leader has to supply. All draws come from a separate stream, and other profiles draw nothing.

Checked in the final state: a named blob or published file has what was last acknowledged or tried
since, each task has its blob, and each map has the items of its input. `chaos.sim.values` then
reads the bytes."""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Any, Final, NamedTuple

from chaos.sim.invariants import Violation
from chaos.sim.plan import SimPlan
from chaos.sim.workloads.scheduling import QUEUE
from coord.common.pointers import CHUNK_BYTES, parse
from coord.core.attachments.queries import chunk_of, find_blob, list_named
from coord.core.base.limits import LIMITS
from coord.core.base.refusal import Rejected
from coord.core.base.values import Value, same_content
from coord.core.state import State
from coord.core.workflows.data.results import rows_between
from coord.core.workflows.state.tables import find_workflow, flow_tables
from coord.node.codec.blobs import BlobKind
from coord.node.codec.row import Kind
from coord.node.codec.tasks.commands import TaskKind
from coord.node.codec.workflows.commands import WorkflowKind
from coord.pb import blob_pb2, task_pb2
from coord.pb import workflow_pb2 as pb

_TURNS: Final = 0.15  # share of the operations of a client
_TWO_CHUNKS: Final = 0.1  # share of the uploads
_UNCLAIMED: Final = "large"  # a queue without workers, so its payloads stay
_TASK: Final = pb.TaskNode(task=task_pb2.TaskSpec(queue=QUEUE, max_attempts=1_000))
_GATE: Final = pb.WaitNode(signals=["never"], timeout_ms=200, on_timeout=pb.ON_TIMEOUT_GO_ON)
_MAP_PLACE: Final = 1
_LISTS: Final = pb.WorkflowDefinition(
    name="lists",
    nodes=[
        pb.NodeSpec(name="later", wait=_GATE),  # so that the input is no longer at hand
        pb.NodeSpec(
            name="map",
            task=_TASK,
            after=[pb.Edge(node="later")],
            map=pb.MapSpec(lists=[pb.MapList(input="")], window=1),
        ),
    ],
)

Chunks = tuple[bytes, ...]


class Step(NamedTuple):
    """A request. `accepted` gets its reply, unless that is lost or a refusal."""

    kind: Kind
    request: Any
    accepted: Callable[[Any], None]


class LargeValues:
    """What the cluster has accepted, or may have."""

    def __init__(self) -> None:
        self.named: dict[str, list[Chunks]] = {}  # the possible contents; () if deleted
        self.published: dict[str, list[Chunks]] = {}  # the same, by prefix
        self.payloads: dict[str, tuple[bytes, Chunks]] = {}  # pointer and content, by task
        self.items: dict[str, Chunks] = {}  # by workflow
        self.is_defined = False

    def check_state(self, state: State) -> None:
        """Check the blobs and the maps in the final state."""
        for name, possible in self.named.items():
            if not any(_same(_chunks(state, name), one) for one in possible):
                raise Violation(f"the blob {name} is not what was last written")
        for prefix, possible in self.published.items():
            blobs = list_named(state, "", prefix, "", 2).blobs
            found = [chunk for blob in blobs for chunk in _chunks(state, blob.name)]
            if not any(_same(found, one) for one in possible):
                raise Violation(f"the files under {prefix} are not what was last published")
        for task_id, (pointer, chunks) in self.payloads.items():
            if not _same(_chunks(state, parse(pointer).name, task_id), chunks):
                raise Violation(f"the blob of the acknowledged task {task_id} was lost")
        tables = flow_tables(state)
        for workflow_id, items in self.items.items():
            workflow = find_workflow(tables, "", workflow_id)
            if workflow is None or not same_content(workflow.input, _as_list(items)):
                raise Violation(f"the input of the acknowledged workflow {workflow_id} was lost")
            node = tables.nodes.get((workflow.serial, _MAP_PLACE))
            if node is not None and node.tasks:
                rows = rows_between(tables, workflow, _MAP_PLACE, 0, len(items) + 1)
                if not _same([row[0].payload for row in rows if row], items):
                    raise Violation(f"the map of {workflow_id} has other items than its input")


def _chunks(state: State, name: str, task_id: str = "") -> list[Value]:
    blob, found = find_blob(state, "", name, task_id, "", None), list[Value]()
    if not isinstance(blob, Rejected):
        while (chunk := chunk_of(state, blob.version, len(found))) is not None:
            found.append(chunk)
    return found


def _same(found: list[Value], wanted: Chunks) -> bool:
    return len(found) == len(wanted) and all(map(same_content, found, wanted, strict=False))


def _as_list(items: Chunks) -> bytes:
    return b"[%b]" % b",".join(items)


class Uploading:
    """The draws of one client."""

    def __init__(self, plan: SimPlan, number: int, known: LargeValues) -> None:
        self._rng = Random(f"large/{plan.seed}/{number}")
        self._is_on = plan.values
        self._known = known
        self._name = f"blob{number}"
        self._following: Callable[[], Step] | None = None  # of an upload that has begun

    def acts(self) -> bool:
        """Return whether the next operation of the client is one of these."""
        return self._is_on and self._rng.random() < (0.8 if self._following else _TURNS)

    def next_step(self, value: int, held: list[tuple[str, int]]) -> Step:
        """Return the next request. `value`: a number of its own. `held`: the client's leases."""
        following, self._following = self._following, None
        if following is not None and self._rng.random() < 0.9:  # otherwise it is abandoned
            return following()
        what = self._rng.random()
        if what < 0.1:
            self._known.named.setdefault(self._name, [()]).append(())
            request = blob_pb2.DeleteBlobRequest(name=self._name)
            return Step(BlobKind.DELETE_BLOB, request, lambda _: self._stored(()))
        if what < 0.35:
            return self._start(value)
        # Few contents, so that a deleted chunk often comes back while it is garbage.
        last = self._text(self._rng.randrange(6))
        if held and what > 0.8:
            return self._write_file(*held[0], last)
        chunks = (bytes(CHUNK_BYTES), last) if self._rng.random() < _TWO_CHUNKS else (last,)
        return self._write(chunks, 0, 0, value if what < 0.6 else 0)

    def _write(self, chunks: Chunks, at: int, upload: int, task: int) -> Step:
        """`task` numbers the task that gets the upload; 0 for the named blob."""
        last = at == len(chunks) - 1
        request = blob_pb2.WriteBlobRequest(
            upload=upload, offset=at * CHUNK_BYTES, data=chunks[at], last=last
        )
        request.queue, request.name = (_UNCLAIMED, "") if task else ("", self._name)
        if last and not task:
            self._known.named.setdefault(self._name, [()]).append(chunks)

        def accepted(reply: Any) -> None:
            if not last:
                self._following = lambda: self._write(chunks, at + 1, reply.upload, task)
            elif task:
                self._following = lambda: self._submit(task, reply.pointer, chunks)
            else:
                self._stored(chunks)

        return Step(BlobKind.WRITE_BLOB, request, accepted)

    def _write_file(self, task_id: str, token: int, data: bytes) -> Step:
        """Upload a file, give it to a task, and publish it."""
        prefix, published = f"{self._name}-files/", self._known.published
        link = blob_pb2.LinkBlobsRequest(task_id=task_id, fencing_token=token)

        def uploaded(reply: Any) -> None:
            link.names.append(parse(reply.pointer).name)
            self._following = lambda: Step(BlobKind.LINK_BLOBS, link, taken)

        def taken(reply: Any) -> None:
            self._following = publish

        def publish() -> Step:
            published.setdefault(prefix, [()]).append((data,))
            request = blob_pb2.LinkBlobsRequest(target_prefix=prefix)
            request.MergeFrom(link)
            return Step(
                BlobKind.LINK_BLOBS, request, lambda _: published.update({prefix: [(data,)]})
            )

        write = blob_pb2.WriteBlobRequest(data=data, last=True, task_id=task_id)
        return Step(BlobKind.WRITE_BLOB, write, uploaded)

    def _stored(self, chunks: Chunks) -> None:
        """An acknowledgement also rules out the earlier requests of this client."""
        self._known.named[self._name] = [chunks]

    def _submit(self, number: int, pointer: bytes, chunks: Chunks) -> Step:
        def accepted(reply: Any) -> None:
            self._known.payloads[reply.tasks[0][0]] = pointer, chunks

        spec = task_pb2.TaskSpec(queue=_UNCLAIMED, type=str(number), payload=pointer)
        return Step(TaskKind.SUBMIT_TASKS, task_pb2.SubmitRequest(tasks=[spec]), accepted)

    def _start(self, value: int) -> Step:
        known = self._known
        if not known.is_defined:
            put = pb.PutDefinitionRequest(definition=_LISTS)
            return Step(WorkflowKind.PUT_DEFINITION, put, self._defined)
        items, name = (self._text(value), self._text(-value)), f"list{value}"
        request = pb.StartWorkflowRequest(id=name, definition=_LISTS.name, input=_as_list(items))
        return Step(
            WorkflowKind.START_WORKFLOW, request, lambda _: known.items.update({name: items})
        )

    def _defined(self, reply: Any) -> None:
        self._known.is_defined = True

    @staticmethod
    def _text(value: int) -> bytes:
        return b'"%b"' % (b"%d" % value).ljust(LIMITS.min_referenced_bytes)
