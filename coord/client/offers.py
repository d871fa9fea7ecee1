"""The offer of a worker, and the method that declares it."""

from __future__ import annotations

from collections.abc import Mapping

from coord.client.transport.channel import ClientMethod
from coord.common.records import dataclass
from coord.pb import common_pb2
from coord.pb import scheduling_pb2 as pb

SET_WORKER = ClientMethod(
    "/coord.v1.Scheduling/SetWorker",
    pb.SetWorkerRequest,
    pb.SetWorkerResponse,
)


@dataclass(frozen=True, slots=True)
class WorkerOffer:
    """The offer of a worker to tasks, as a whole."""

    types: tuple[str, ...]
    labels: Mapping[str, str]
    resources: Mapping[str, int]
    slots: int | None
    version: str = ""

    def request(self, header: common_pb2.RequestHeader) -> pb.SetWorkerRequest:
        return pb.SetWorkerRequest(
            header=header,
            types=self.types,
            labels=self.labels,
            resources=self.resources,
            slots=self.slots,
            version=self.version,
        )
