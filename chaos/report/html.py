"""The report of a run as one self-contained HTML file that loads nothing from elsewhere."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from html import escape
from pathlib import Path

from chaos.checkers.result import CheckResult
from chaos.histories.history import Call, calls
from chaos.histories.verdicts import word
from chaos.report import plots
from chaos.report.pieces import (
    badge,
    figure_row,
    milliseconds,
    page,
    plot,
    section,
    table,
    words,
)
from chaos.report.promises import NO_MAJORITY, PROMISES, USER_CHECKS, WORKLOADS
from chaos.run.judge import Judgement
from chaos.run.runner import RunRecord
from chaos.run.subject import cluster_of, faults_of, work_of
from chaos.run.throughput import percent
from chaos.testbed.commands import last_lines
from coord.common.escapes import escape_line

LOG_LINES = 14
QUANTILES = (0.5, 0.9, 0.99)


def write_report(path: Path, record: RunRecord, judgement: Judgement, replay: str) -> None:
    """Write the report to `path`."""
    sections = [
        _head(record, judgement, replay),
        _anomalies(judgement),
        _verdicts(judgement),
        section("Timeline", plot(lambda width: plots.timeline(record, width))),
        _tasks(record),
        _commands(record),
        _calls(record),
        section(
            "Write gaps",
            words(
                "A probe writes every 40 ms. Each mark is a gap between two of its successful "
                "writes, and its height shows the gap's length."
            ),
            plot(lambda width: plots.gaps(record, width)),
            words("The number of gaps of each length, on a logarithmic scale."),
            plot(lambda width: plots.gap_histogram(judgement.availability, width)),
        ),
        _faults(judgement),
        _logs(record),
    ]
    title = f"chaos: {word(judgement.valid)}, seed {record.options.seed}"
    path.write_text(page(title, *sections), encoding="utf-8")


def _tasks(record: RunRecord) -> str:
    if record.application is None:
        return ""
    activity = record.application.activity
    return section("Tasks", plot(lambda width: plots.tasks(record, activity, width)))


def _calls(record: RunRecord) -> str:
    if not record.options.workloads:
        return ""
    made = list(calls(record.events))
    latency = plot(lambda width: plots.latency(record, made, width))
    throughput = plot(lambda width: plots.throughput(record, made, width))
    return section("Latency", latency, _quantiles(made)) + section("Throughput", throughput)


def _commands(record: RunRecord) -> str:
    """Return the user's commands, each with the end of its output."""
    commands = {"fault-command": record.options.fault_command}
    if (found := record.application) is not None:
        ran = {"check": found.check, "load": found.load}
        commands = {name: one.command for name, one in ran.items() if one} | found.workers
    parts = []
    for name, command in commands.items():
        if command:
            output = "\n".join(last_lines(record.options.out / "logs" / f"{name}.log"))
            parts.append(
                f"<details{'' if name.startswith('worker') else ' open'}><summary>{name}: "
                f"<code>{escape(escape_line(command))}</code></summary>"
                f"<pre>{escape(output or 'no output')}</pre></details>"
            )
    note = words("The last lines of each command's output. The folder logs/ has all of it.")
    return section("Commands", note, *parts) if parts else ""


def _head(record: RunRecord, judgement: Judgement, replay: str) -> str:
    options = record.options
    seconds = (record.load_ns[1] - record.load_ns[0]) / 1e9
    spared = {} if record.deployed else _spared(judgement)  # its faults have unknown victims
    figures = {
        **_work_done(record, judgement),
        "faults": str(len(record.faults)),
        "longest write gap": milliseconds(judgement.availability.longest_ms),
        "100 ms windows with writes": f"{judgement.availability.share:.1%}",
        **spared,
    }
    about = " · ".join(record.about.values())
    interrupted = " · interrupted" if record.interrupted else ""
    parts = (cluster_of(record), work_of(options), faults_of(options), f"{seconds:.0f} s")
    what = f"{' · '.join(parts)} · seed {options.seed}{interrupted}"
    return (
        f"<header><div><h1>Chaos run</h1><div class=soft>{escape(what)}</div></div>"
        f"{badge(judgement.valid)}</header>"
        f'<code class="replay">{escape(escape_line(replay))}</code>{figure_row(figures)}'
        f"{words(NO_MAJORITY) if spared else ''}"
        f"{words(about) if about else ''}"
    )


def _work_done(record: RunRecord, judgement: Judgement) -> dict[str, str]:
    figures = {}
    if record.application is not None and record.application.activity:
        last = record.application.activity[-1]
        figures = {"tasks completed": last.completed, "leases lost": last.lost_leases}
    if done := judgement.counts.values():
        figures["calls"] = sum(one["ops"] for one in done)
        figures["unknown outcomes"] = sum(one["info"] for one in done)
    return {name: f"{number:,}" for name, number in figures.items()}


def _spared(judgement: Judgement) -> dict[str, str]:
    """Return the availability split by whether a fault hit a majority, if any did."""
    under = judgement.under
    if under.majority_hit is None:
        return {}
    found = {
        f"of the {milliseconds(under.majority_hit_ms)} with a majority hit": (
            f"{under.majority_hit:.1%}"
        )
    }
    if under.spared is not None:
        name = f"of the {milliseconds(under.spared_ms)} with a majority left alone"
        found[name] = f"{under.spared:.1%}"
    return found


def _anomalies(judgement: Judgement) -> str:
    parts = []
    for name, result in (*judgement.workloads.items(), *judgement.promises.items()):
        if not result.anomalies:
            continue
        lines = "".join(
            f'<p class="mono wrong">{escape(escape_line(line))}</p>' for line in result.anomalies
        )
        drawn = plots.anomaly(result.excerpt) if result.excerpt else ""
        parts.append(section(f"Anomalies: {name}", lines, drawn))
    return "".join(parts)


def _verdicts(judgement: Judgement) -> str:
    workloads = table(
        ("workload", "verdict", "calls", "ok", "failed", "unknown", "figures"),
        (
            (
                _named(name, WORKLOADS),
                badge(result.valid, small=True),
                *(f"{judgement.counts[name][kind]:,}" for kind in ("ops", "ok", "fail", "info")),
                _facts(result),
            )
            for name, result in judgement.workloads.items()
        ),
        numeric=(2, 3, 4, 5),
    )
    promises = table(
        ("promise", "verdict", "figures"),
        (
            (_named(name, PROMISES | USER_CHECKS), badge(result.valid, small=True), _facts(result))
            for name, result in judgement.checked.items()
        ),
    )
    return section("Verdicts", workloads + words(_SUMS) if judgement.workloads else "", promises)


def _named(name: str, sentences: Mapping[str, str]) -> str:
    """Return a name with a sentence about it."""
    sentence = sentences.get(name, "")
    below = words(sentence) if sentence else ""
    return f'<p class="promise">{escape(name)}</p>{below}'


def _facts(result: CheckResult) -> str:
    return escape(", ".join(f"{_plain(k)} {_value(v)}" for k, v in result.facts.items()))


def _value(value: object) -> str:
    if isinstance(value, Mapping):
        return "(" + ", ".join(f"{k} {v}" for k, v in value.items()) + ")"
    return str(value)


def _plain(name: str) -> str:
    return name.replace("_", " ")


def _quantiles(made: Sequence[Call]) -> str:
    took: dict[str, list[float]] = {}
    for call in made:
        if call.ok and call.end is not None:
            took.setdefault(call.invoke.f, []).append((call.end.t - call.invoke.t) / 1e6)
    rows = []
    for f, times in sorted(took.items()):
        times.sort()
        at = [times[min(int(len(times) * q), len(times) - 1)] for q in QUANTILES]
        rows.append((escape(f), f"{len(times):,}", *(milliseconds(t) for t in (*at, times[-1]))))
    head = ("call", "ok", *(f"p{q * 100:.0f}" for q in QUANTILES), "longest")
    return table(head, rows, numeric=(1, 2, 3, 4, 5))


def _faults(judgement: Judgement) -> str:
    rows = [
        (
            escape(effect.fault.name),
            escape(effect.fault.words),
            f"{effect.fault.start_ns / 1e9:.1f} s",
            f"{(effect.fault.end_ns - effect.fault.start_ns) / 1e9:.1f} s",
            milliseconds(effect.unavailable_ms) if effect.unavailable_ms else "none",
            percent(effect.throughput_share),
        )
        for effect in judgement.effects
    ]
    if not rows:
        return ""
    head = ("fault", "what", "at", "lasted", "without writes", "throughput left")
    note = words("Throughput left is relative to the time without faults in this run.")
    return section("Faults", table(head, rows, numeric=(2, 3, 4, 5)), note)


def _logs(record: RunRecord) -> str:
    if record.deployed is not None:
        return ""
    parts = []
    pattern = "n[0-9]*.log" if record.application else "*.log"  # `_commands` shows the others
    for path in sorted((record.options.out / "logs").glob(pattern)):
        lines = path.read_text(encoding="utf-8", errors="replace").splitlines()
        loud = [line for line in lines if "[warning" in line or "[error" in line]
        shown = "\n".join(line[:300] for line in loud[-LOG_LINES:]) or "nothing of note"
        parts.append(
            f"<details><summary>{escape(path.stem)}: {len(lines)} lines, {len(loud)} warnings and "
            f"errors</summary><pre>{escape(shown)}</pre></details>"
        )
    ends = "".join(
        f'<p class="wrong">{escape(end.node_id)} ended by itself:</p>'
        f"<pre>{escape(chr(10).join(end.last_words))}</pre>"
        for end in record.after.unexpected_ends
    )
    return section("Nodes' logs", ends, *parts)


_SUMS = (
    "An ok call took effect. A failed call certainly did not. An unknown call got no answer, so it "
    "may have taken effect, and the checker allows for both cases."
)
