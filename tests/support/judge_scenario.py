"""Drives the judge of strict replay with the commands of a scenario file.

A call is written NAME or NAME:DATA, followed by options such as `branch=1` or `is_decision`.
DATA such as `brief+ada` stands for several values, and gets a real digest.

    journal CALL, CALL...   the records, by position; `open` marks one without an outcome
    note KIND ARGUMENTS     before the journal: `rerun FROM TO`, `keep CALL [RECORD]`,
                            `skip RECORD`, `keep-all NAME RECORD_NAME UNTIL` or `unorder UNTIL`
    make CALL               the handler makes a call
    end CALL                it observes the end of one
    cancel CALL             it cancels one
    stuck                   no branch can continue
    blocked                 the same, but a branch waits for a permit
    return                  the handler returns
"""

from agentnode.replay.strict.data import _digest_of
from agentnode.replay.strict.judge import Call, Judge, Notes, Record


def _values(text):
    return [one.encode() for one in text.split()[0].partition(":")[2].split("+") if one]


def _fields(text):
    label, *options = text.split()
    name, _, data = label.partition(":")
    data = _digest_of(_values(text)) if "+" in data else data
    fields = {"id": label, "name": f"step {name.replace('_', ' ')}", "data": data}
    for key, _, value in (one.partition("=") for one in options):
        is_number = key in ("repeats", "made_before")
        fields[key] = int(value) if is_number else value or True
    fields["has_outcome"] = not fields.pop("open", False)
    return fields


class JudgeScenario:
    def __init__(self):
        self._notes, self._calls = Notes(), {}
        self._judge = Judge([], self._notes)

    def run(self, line):
        command, _, rest = line.partition(" ")
        trace = getattr(self, f"_{command}")(rest) or []
        return [*trace, *map(_proceeds, self._judge.release())] or ["ok"]

    def _journal(self, text):
        listed = enumerate(text.split(", "), 1)
        self._judge = Judge(
            [Record(**_fields(one), position=at) for at, one in listed], self._notes
        )

    def _note(self, text):
        match text.split():
            case "rerun", first, last:
                self._notes.reruns.append(range(int(first), int(last) + 1))
            case "keep", call, *record:
                self._notes.kept[call] = "".join(record)
            case "keep-all", name, recorded, until:
                self._notes.kept_names[f"step {name}"] = f"step {recorded}", int(until)
            case "unorder", until:
                self._notes.unordered_until = int(until)
            case "skip", record:
                self._notes.skipped.add(record)
            case _:
                raise ValueError(text)

    def _make(self, text):
        fields = _fields(text)
        del fields["has_outcome"]
        call = self._calls[fields["id"]] = Call(**fields, values=_values(text))
        self._judge.make(call)
        if self._judge.may_proceed(call):
            return [_proceeds(call)]
        self._judge.hold(call)
        return [f"{call.id} waits"]

    def _end(self, label):
        self._judge.end(self._calls[label])

    def _cancel(self, label):
        self._judge.cancel(self._calls[label])

    def _stuck(self, _):
        difference = self._judge.difference(self._judge.awaited())
        record, call, keep = difference
        if self._judge.follow(difference):
            return [_proceeds(call)] if self._judge.release_early(call) else []
        return [f"parks at {record.id}, with {call and call.id}; keep would do {keep.name}"]

    def _blocked(self, _):
        if not self._judge.can_defer(self._judge.awaited()):
            return ["nothing is deferred"]
        return [f"{one.id} is deferred" for one in self._judge.defer(only_follow_ups=False)]

    def _return(self, _):
        return [f"{one.id} is unreached" for one in self._judge.unreached()] or ["result counts"]


def _proceeds(call):
    if not call.is_replayed:
        return f"{call.id} runs"
    return f"{call.id} replays {call.record.id}" + " at a new position" * call.must_move
