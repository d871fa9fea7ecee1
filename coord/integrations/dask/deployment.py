"""`deploy`, and the handle that it returns."""

from __future__ import annotations

import contextlib
import os
import secrets
import threading
import time
import warnings
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, Final, Literal
from weakref import WeakKeyDictionary

from distributed import Client as DaskClient

from agentnode.config import DEFAULT_DRAIN_TIMEOUT_MS, WorkerConfig
from agentnode.errors import LoadError
from agentnode.releases.keys import find_keys
from coord.client import NotFoundError, WorkerInfo
from coord.client.sync import Client
from coord.client.transport.access import reach
from coord.common.durations import Duration, to_ms
from coord.integrations.dask.bundle import DeployError, pack
from coord.integrations.dask.plugin import WORKER_LABEL, AgentPlugin, status_of
from coord.integrations.dask.scaling import Demand, QueueDemand, SlotAdaptive
from coord.security.credentials import (
    RELEASE_KEY_VARIABLE,
    SECRET_VARIABLES,
    Given,
    Origin,
    text_of,
)

_DEPLOYMENT_LABEL: Final = "dask/deployment"
_PRIVATE_ADDRESSES: Final = ("tls:", "wss:", "gateway:", "inproc:", "tcp://127.", "tcp://[::1]")
_POLL_S: Final = 0.25
_SCALING_PERIOD_MS: Final = 1_000
_ACTIVITY_PERIOD_S: Final = 5.0

_deployments: WeakKeyDictionary[DaskClient, dict[str, Deployment]] = WeakKeyDictionary()


def deploy(
    dask_client: DaskClient,
    app: str | os.PathLike[str],
    *,
    slots: int | Literal["auto"] | None = None,
    include: Sequence[str | os.PathLike[str]] = (),
    queues: Sequence[str] = (),
    labels: Mapping[str, str] | None = None,
    env: Mapping[str, str] | None = None,
    endpoints: str | Sequence[str] | None = None,
    credentials: Given | None = None,
    namespace: str = "",
    name: str = "",
    log_level: Literal["debug", "info", "warning", "error"] = "info",
    drain_timeout_ms: Duration = DEFAULT_DRAIN_TIMEOUT_MS,
    timeout_ms: Duration = 120_000,
    pin_releases: bool = True,
) -> Deployment:
    """Run a worker for `app` on every present and future Dask worker, and return once the present
    ones have connected. This replaces a deployment of the same `name`, which defaults to the
    application's file or module name.

    `app` is a file, which is shipped with the paths in `include`, or a module name. `slots`
    defaults to each Dask worker's threads. `endpoints`, `credentials` and `namespace` are those of
    `coord.client.Client`. The workers get this process's release key along with its credentials.
    `pin_releases=False` is `--no-pin-releases`. Raises DeployError if the application or a worker
    cannot start."""
    if not isinstance(dask_client, DaskClient) or dask_client.asynchronous:
        raise TypeError("deploy takes a blocking distributed.Client, such as cluster.get_client()")
    if isinstance(include, str | os.PathLike) or isinstance(queues, str):
        raise TypeError('include and queues must be lists, as in include=["prompts"]')
    if slots not in (None, "auto") and type(slots) is not int:
        raise ValueError(f'slots: must be an integer or "auto", not {slots!r}')
    env = dict(env or {})
    if not all(isinstance(text, str) for pair in env.items() for text in pair):
        raise TypeError("env must map strings to strings")
    bundle = pack(os.fspath(app), include)
    queues, subscribes = (queues, False) if queues else bundle.inspect(env)
    config = WorkerConfig(
        tuple(queues),
        slots if isinstance(slots, int) else 1,
        drain_timeout_ms=to_ms(drain_timeout_ms),
    )
    nodes, access = reach(endpoints, credentials, token="", namespace=namespace)
    own = access.credentials
    has_own_secrets = not env.keys().isdisjoint(SECRET_VARIABLES)
    ships = own.secure and not has_own_secrets
    if pin_releases and not has_own_secrets and RELEASE_KEY_VARIABLE not in env:
        env |= _release_key(nodes, access.origin)
    is_secret = ships or RELEASE_KEY_VARIABLE in env
    if is_secret and not dask_client.scheduler.address.startswith(_PRIVATE_ADDRESSES):
        warnings.warn(
            "coord credentials are sent over Dask's unencrypted connections: enable TLS in Dask, or"
            " name a file on the workers with env={'COORD_CREDENTIALS': PATH}",
            stacklevel=2,
        )
    client = Client(nodes, credentials=credentials, namespace=own.namespace, use_session=False)
    name = f"coord/{own.namespace}/{name or bundle.reference}"
    deployment = Deployment(dask_client, client, name, config.queues, slots, subscribes)
    options = [
        f"--endpoints={','.join(nodes)}",
        *([f"--namespace={own.namespace}"] if own.namespace else []),
        f"--log-level={log_level}",
        f"--queues={','.join(config.queues)}",
        f"--drain-timeout-ms={config.drain_timeout_ms}",
        *([f"--slots={slots}"] if slots else []),
        *([] if pin_releases else ["--no-pin-releases"]),
        *(f"--label={key}={value}" for key, value in (labels or {}).items()),
        f"--label={_DEPLOYMENT_LABEL}={deployment._id}",
    ]
    try:
        plugin = AgentPlugin(bundle, options, env, text_of(own) if ships else "")
        deployment._start(plugin, to_ms(timeout_ms))
    except BaseException:
        deployment.close()
        raise
    return deployment


def _release_key(nodes: Sequence[str], origin: Origin) -> dict[str, str]:
    """Return the variable with this process's key. Without one, the workers look for their own."""
    try:  # `find_keys` would take the variable out of the caller's environment
        keys = os.environ.get(RELEASE_KEY_VARIABLE, "").strip() or ",".join(
            find_keys(nodes, origin)
        )
    except LoadError as error:
        raise DeployError(str(error)) from None
    return {RELEASE_KEY_VARIABLE: keys} if keys else {}


class Deployment:
    """An agent's workers on a Dask cluster, as returned by `deploy`. They run until `close`, the
    end of a `with` block, or the end of that cluster."""

    def __init__(
        self,
        dask: DaskClient,
        client: Client,
        name: str,
        queues: Sequence[str],
        slots: int | str | None,
        subscribes: bool,
    ) -> None:
        self._dask = dask
        self._client = client
        self._name = name
        self._queues = {queue: QueueDemand() for queue in queues}
        self._slots = slots
        self._subscribes = subscribes
        self._id = secrets.token_hex(8)
        self._has_had_worker = False
        self._closed = threading.Event()
        self._all = _deployments.setdefault(dask, {})

    def workers(self) -> list[WorkerInfo]:
        """Return the connected workers of this deployment."""
        found = self._client.workers.list()
        found = [one for one in found if one.labels.get(_DEPLOYMENT_LABEL) == self._id]
        # A worker lists its resources only once it has registered.
        found = [one for one in found if one.resources and WORKER_LABEL in one.labels]
        self._has_had_worker |= bool(found)
        return found

    def adapt(self, *, maximum: int, minimum: int = 0, idle_ms: Duration = 30_000) -> None:
        """Scale the Dask cluster by the wanted slots of all deployments of this Dask client, while
        this process runs. A worker that has been surplus for `idle_ms` finishes its tasks and is
        then removed. This replaces `cluster.adapt`."""
        if self._dask.cluster is None:
            raise DeployError(
                "adapt needs a cluster manager: create the Dask client with Client(cluster)"
                " instead of an address"
            )
        if not 0 <= minimum <= maximum or to_ms(idle_ms) < 0:
            raise ValueError("adapt needs 0 <= minimum <= maximum, and idle_ms of 0 or more")
        self._demands()  # reports missing permissions here rather than in Dask's log
        self._dask.cluster.adapt(
            Adaptive=partial(SlotAdaptive, self._dask, self._demands),
            minimum=minimum,
            maximum=maximum,
            interval=_SCALING_PERIOD_MS / 1_000,
            wait_count=1 + to_ms(idle_ms) // _SCALING_PERIOD_MS,
        )

    def close(self) -> None:
        """Drain and stop the workers. The Dask cluster keeps running."""
        self._closed.set()
        try:
            if self._all.get(self._name) is self:
                del self._all[self._name]
                if self._dask.status == "running":
                    # It is not registered, or a Dask worker has left during the call.
                    with contextlib.suppress(ValueError, OSError):
                        self._dask.unregister_worker_plugin(self._name)
        finally:
            self._client.close()

    def __enter__(self) -> Deployment:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def _start(self, plugin: AgentPlugin, timeout_ms: int) -> None:
        self.workers()  # wrong endpoints or credentials must not replace a working deployment
        replaced, self._all[self._name] = self._all.get(self._name), self
        if replaced is not None:
            replaced.close()
        try:
            self._dask.register_plugin(plugin, name=self._name)
        except OSError:  # Dask fails the whole call if one worker leaves during it
            self._dask.register_plugin(plugin, name=self._name)
        deadline_s = time.monotonic() + timeout_ms / 1_000
        waiting = set(self._dask.nthreads())
        while waiting := waiting - {one.labels[WORKER_LABEL] for one in self.workers()}:
            states = self._dask.run(status_of, self._name, on_error="ignore")
            waiting = {at for at in waiting if states.get(at) and not states[at].has_ended}
            for address in waiting:
                if why := states[address].failure:
                    raise DeployError(f"the worker on {address} could not start: {why}")
                if time.monotonic() > deadline_s:
                    raise DeployError(
                        f"the worker on {address} did not connect within {timeout_ms} ms: check"
                        " its log, and that it can reach the endpoints"
                    )
            time.sleep(_POLL_S)
        threading.Thread(target=self._report_activity, name="coord-dask", daemon=True).start()

    def _report_activity(self) -> None:
        """A scheduler with an idle timeout sees only Dask's tasks, and would close during ours."""

        def reset(dask_scheduler: Any) -> None:  # nested, so the scheduler need not import coord
            dask_scheduler.idle_since = None

        while not self._closed.wait(_ACTIVITY_PERIOD_S) and self._dask.status != "closed":
            with contextlib.suppress(Exception):  # either cluster may be unreachable or closing
                if any(one.busy for one in self.workers()):
                    self._dask.run_on_scheduler(reset)

    def _demands(self) -> list[Demand]:
        return [one._demand() for one in list(self._all.values())]

    def _demand(self) -> Demand:
        # Only a running worker declares schedules and agents, and dispatches topic messages.
        least = int(self._subscribes or not self._has_had_worker)
        wanted, workers = 0, self.workers()
        for queue, demand in self._queues.items():
            with contextlib.suppress(NotFoundError):
                wanted += demand.update(self._client.queues.stats(queue), workers)
        return Demand(max(wanted, least), workers, self._slots)
