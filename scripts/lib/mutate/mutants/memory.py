"""Reference cycles that a node would never free, and tables that it frees too early."""

from __future__ import annotations

from typing import Final

from scripts.lib.mutate.mutant import Mutant, mutant

_STATE: Final = "tests/unit/node/runtime/test_disposal.py"
_CALLS: Final = "tests/unit/node/rpc/test_ended_calls.py"
_METHODS: Final = "tests/ageing/test_grpc_methods.py"

MUTANTS: Final[tuple[Mutant, ...]] = (
    mutant(
        "replaced-state-stays-in-memory",
        "coord/node/node.py",
        "server.state_machine.on_loaded(self._disposal.watch)",
        "pass",
        _STATE,
    ),
    mutant(
        "state-is-freed-under-its-view",
        "coord/core/base/table.py",
        "return any(isinstance(one, View) for one in self._views)",
        "return False",
        _STATE,
    ),
    mutant(
        "quota-keeps-a-replaced-state",
        "coord/node/rpc/server.py",
        "self.state_machine.on_restored(lambda: self.backend.quota.on_applied(self._state()))",
        "pass",
        _STATE,
    ),
    mutant(
        "claims-keep-a-gang-of-a-replaced-state",
        "coord/node/runtime/task_supply.py",
        "state_machine.on_restored(self._gangs.clear)",
        "pass",
        _STATE,
    ),
    mutant(
        "deleted-queue-leaves-its-backlog",
        "coord/core/tasks/commands/queues.py",
        "queue.ready.close()",
        "pass",
        _STATE,
    ),
    mutant(
        "refused-call-keeps-its-frames",
        "coord/node/rpc/status.py",
        "asyncio.get_running_loop().call_soon(drop_frames, aborted)",
        "pass",
        _CALLS,
    ),
    mutant(
        "call-on-a-stream-keeps-its-frames",
        "coord/node/rpc/dispatcher.py",
        "else replication_failure(error)\n            drop_frames(error)",
        "else replication_failure(error)",
        _CALLS,
    ),
    mutant(
        "output-stream-stays-in-memory",
        "coord/node/rpc/streams/output.py",
        "self._feed.deliver = lambda: None",
        "pass",
        _CALLS,
    ),
    mutant(
        "relayed-stream-keeps-its-tasks",
        "coord/node/rpc/streams/output.py",
        "del self._back, self._leader",
        "pass",
        _METHODS,
    ),
    mutant(
        "worker-stream-keeps-its-requests",
        "coord/node/rpc/streams/work.py",
        "self._requests.clear()",
        "pass",
        _METHODS,
    ),
    mutant(
        "limit-remembers-queues-without-claims",
        "coord/node/runtime/claim_queue.py",
        "for limit in line.held_by:",
        "for limit in ():",
        "tests/ageing/test_in_memory.py",
    ),
)
