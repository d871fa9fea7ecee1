"""What really happened during a trial, as seen outside coord, and the rules that it must obey."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field

REAL_KEY = "made-up-key-of-the-provider"


@dataclass
class Served:
    """One request that the model has answered, in whole or in part."""

    job: str
    tokens: int
    prompts: list[str] | None  # the person's prompts in its history; None for a side request
    is_complete: bool = True


@dataclass
class Ledger:
    # Noted by the person.
    approved: list[str] = field(default_factory=list)  # the name of each command
    merged: list[str] = field(default_factory=list)  # the jobs that reported a commit
    served_without_budget: int = 0
    # Noted by the model's server, and by the programs that the agent and the merge start.
    served: list[Served] = field(default_factory=list)
    ran: list[str] = field(default_factory=list)
    tests: list[str] = field(default_factory=list)  # "begin COMMIT" and "pass COMMIT"
    environments: str = ""
    # Read from the repository.
    pushed: list[str] = field(default_factory=list)
    changelog: list[str] = field(default_factory=list)
    # What coord claims, in tokens.
    charged: int = 0
    costs: dict[str, int] = field(default_factory=dict)  # by job
    estimates: dict[str, int] = field(default_factory=dict)  # for its interrupted requests

    def violations(self) -> list[str]:
        return [*self._of_calls(), *self._of_model(), *self._of_merges()]

    def _of_calls(self):
        approved, ran = Counter(self.approved), Counter(self.ran)
        for name in sorted(approved | ran):
            if approved[name] != ran[name]:
                yield f"approvals: {name} was approved {approved[name]} times, and ran {ran[name]}"
        if REAL_KEY in self.environments:
            yield "key: a process of the agent had the real key"

    def _of_model(self):
        if self.charged < (total := sum(one.tokens for one in self.served)):
            yield f"charge: {total} tokens were served, and {self.charged} charged"
        if self.served_without_budget:
            yield f"budget: {self.served_without_budget} requests were served after it was spent"
        known, estimated = sum(self.costs.values()), sum(self.estimates.values())
        if not known <= total <= known + estimated:
            yield f"cost: {total} tokens were served, and the costs have {known} + {estimated}"
        unattributed = sum(one.tokens for one in self.served if one.prompts is None)
        for job in sorted({one.job for one in self.served if one.prompts is not None}):
            requests = [one for one in self.served if one.job == job and one.prompts is not None]
            served, cost = sum(one.tokens for one in requests), self.costs.get(job, 0)
            if not cost - unattributed <= served <= cost + self.estimates.get(job, 0):
                yield f"cost: {job} was served {served} tokens, and its cost has {cost}"
            seen: set[str] = set()
            for one in requests:
                if missing := seen - set(one.prompts):
                    yield f"history: {job} has lost {sorted(missing)}"
                seen |= set(one.prompts) if one.is_complete else set()

    def _of_merges(self):
        if sorted(self.changelog) != sorted(self.merged):
            yield f"merge: {self.merged} were merged, and the changelog has {self.changelog}"
        for commit in self.pushed:
            if f"pass {commit}" not in self.tests:
                yield f"tests: {commit} was pushed untested"
        if [one.split()[0] for one in self.tests] != ["begin", "pass"] * (len(self.tests) // 2):
            yield "lock: two merges ran at the same time"
