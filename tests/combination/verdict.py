"""Check a case against all laws, and explain the outcome."""

from dataclasses import dataclass

from tests.combination.catalog import LAWS
from tests.combination.trial import Trial


@dataclass
class Verdict:
    trial: Trial
    broken: dict[str, list[str]]  # the violations of each law
    unused: list[str]  # the parts that had no effect, so that the case proves nothing about them

    @property
    def passed(self) -> bool:
        return not self.broken and not self.unused

    def summary(self) -> str:
        lines = [f"{self.trial.case}: {'passed' if self.passed else 'FAILED'}"]
        for law, violations in self.broken.items():
            lines += [f"  {law}: {one}" for one in violations[:3]]
        return "\n".join(lines + [f"  {name} had no effect" for name in self.unused])

    def report(self) -> str:
        trial = self.trial
        command = f"python -m tests.combination {trial.case} --copies {trial.copies}"
        return "\n".join([self.summary(), f"Run it alone: {command}", *_timeline(trial)[:200]])


async def judge(case: str, copies: int = 1) -> Verdict:
    trial = Trial(case, copies)
    async with trial.finished():
        found = {name: [one async for one in law(trial)] for name, law in LAWS.items()}
        broken = {name: violations for name, violations in found.items() if violations}
        active = [part for part in trial.parts if not broken and not trial.has(*part.disabled_by)]
        return Verdict(
            trial, broken, [part.name for part in active if not await part.took_effect()]
        )


def _timeline(trial: Trial) -> list[str]:
    rows = []
    for name, task in trial.tasks.items():
        rows.append((task.submitted_unix_ms, f"{name} {task.spec.type}: {trial.run_of.get(name)}"))
    for call in trial.model.calls:
        rows.append((call.began, f"{call.task_id} {call.stage} call, {call.release} release"))
        rows.append((call.ended or trial.now(), f"{call.task_id} {call.outcome}: {call.text}"))
    for name, task in trial.tasks.items():
        detail = f"cached from {task.cached_from}" if task.cached_from else task.last_error[:200]
        ended = task.finished_unix_ms or trial.now()
        rows.append((ended, f"{name} is {task.state.name} {task.parked or detail}"))
    return [
        f"  minute {(at - trial.opening) / 60_000:6.2f}  {text}"
        for at, text in sorted(trial.notes + rows, key=lambda row: row[0])
    ]
