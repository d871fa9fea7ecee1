"""The calls inside a step that a framework resumes at a checkpoint of its own.

Such a step consists of *nodes*. The framework never runs a finished node again, but it restarts an
unfinished one after a crash, a failure or a question. So calls are counted within their node, and a
restarted node gets the outcomes of its earlier executions."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Callable, Hashable
from typing import NamedTuple

from agentnode.replay.journal.call import Call, Kind
from agentnode.replay.journal.history import Aside, History
from agentnode.replay.journal.marks import Hints, digest
from agentnode.replay.journal.slots import Address, Slot
from agentnode.replay.strict.data import within
from agentnode.replay.strict.records import name_and_data


class Node(NamedTuple):
    """`name` is the same in every execution of a node, and `execution` differs."""

    name: str
    execution: Hashable

    @property
    def mark(self) -> str:
        return digest(self.name, 16)


CurrentNode = Callable[[], Node | None]


class Nodes:
    """The nodes of one run. `finders` has the running steps that consist of nodes, by scope."""

    def __init__(self, history: History) -> None:
        self.finders: dict[str, CurrentNode] = {}
        self._history = history
        self._executions: dict[str, tuple[str, Hashable]] = {}  # the latest, with its step
        self._slots: dict[str, dict[str, Slot]] = defaultdict(dict)  # by node and label
        for address, slot in history.slots.items():
            if address.kind is Kind.STEP and address.hints.state:
                self._slots[address.hints.state][address.label] = slot

    def identify(self, call: Call, inside: str) -> Call:
        """Return a step with its node in its identity, in place of the enclosing step."""
        find = self.finders.get(inside)
        if call.named or find is None or (node := find()) is None:
            return call
        mark = node.mark
        step, execution = self._executions.get(mark, (inside, node.execution))
        self._executions[mark] = inside, node.execution
        if (step, execution) != (inside, node.execution):
            # Within one step, the framework is retrying the node, so failed calls must run again.
            for slot in self._slots[mark].values():
                slot.taken &= step == inside and _has_failed(slot)
        name = call.identity.rpartition(":")[0]
        return call._replace(identity=f"{name}:{within(mark, call.data.digest)}", node=mark)

    def slot_of(self, call: Call, hints: Hints) -> Slot:
        """Return the slot of the node's next such call."""
        slots, address = (
            self._slots[call.node],
            Address(call.kind, False, call.identity, (1,), hints),
        )
        while (slot := slots.get(address.label)) is not None and slot.taken:
            address = address._replace(counts=(address.counts[-1] + 1,))
        slot = slots[address.label] = slot or self._history.slot(address)
        slot.taken = True
        if slot.failure is not None and not _has_failed(slot):
            self._history.drop(slot)
        return slot

    def objection(self, call: Call, slot: Slot) -> str:
        """Return why a call may repeat an action of an earlier execution of its node, or ""."""
        history, name = self._history, name_and_data(slot.address)[0]
        if slot.failure or history.outcome(slot) or Aside.KEY_READ.key(slot) in history.asides:
            return ""
        for one in self._slots[call.node].values():
            if one.taken or name_and_data(one.address)[0] != name:
                continue
            is_rolled_back = _has_failed(one) or (one.dropped and not history.outcome(one))
            has_key = Aside.KEY_READ.key(one) in history.asides
            if not is_rolled_back if call.perform else has_key:
                return (
                    f"a node has restarted, and makes {call} with other data than before, when it"
                    " may have acted. Compute that data in a step or in an earlier node. --keep"
                    f" makes the new call too (node {call.node})"
                )
        return ""


def _has_failed(slot: Slot) -> bool:
    """A cancellation counts only if a timeout caused it. Otherwise the framework has stopped the
    node, for example because another one failed, and might never do so again."""
    if slot.failure is None:
        return False
    return not slot.cancelled or bool(json.loads(slot.failure.entry.outcome)["expired"])
