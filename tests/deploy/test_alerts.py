"""The Prometheus rules, their runbook and the Grafana dashboard, without a cluster."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from ruamel.yaml import YAML

from coord.cli.cluster.doctor_checks import (
    DAY_MS,
    LONG_LIVED_TOKEN_MS,
    MAX_COMMIT_DELAY_MS,
    MIN_RECENT_WRITES,
    TOKEN_WARNING_MS,
)
from coord.common.histogram import BOUNDS_S
from coord.node.metrics.tokens import LONG_LIVED_MS
from coord.node.runtime.commit_delays import RECENT_S
from scripts.lib import gen_grafana, gen_metric_docs
from tests.support.pages import Page

FOLDER = Path(__file__).parents[2] / "deploy" / "prometheus"
RULES = [
    rule
    for group in YAML(typ="safe").load(FOLDER / "alerts.yml")["groups"]
    for rule in group["rules"]
]


def test_every_alert_has_a_runbook_entry_and_a_unit_test() -> None:
    entries = re.findall(
        r"^### (\w+)\n\n\*\*(\w+)\.", Page("operations/alerts.md").text, re.MULTILINE
    )
    assert entries == [(one["alert"], one["labels"]["severity"].capitalize()) for one in RULES]
    tested = (FOLDER / "alerts_test.yml").read_text(encoding="utf-8")
    for rule in RULES:
        name = rule["alert"]
        assert rule["annotations"]["runbook"] == f"docs/operations/alerts.md#{name.lower()}"
        assert f'alertname="{name}"' in tested


def test_queries_use_only_metrics_that_exist() -> None:
    declared = {
        name + suffix
        for _, entries in gen_metric_docs.sections().values()
        for name, kind, _, _ in entries
        for suffix in (("_bucket", "_count", "_sum") if kind == "histogram" else ("",))
    }
    queries = [rule["expr"] for rule in RULES] + [gen_grafana.dashboard()]
    queries += Page("operations/monitoring.md").blocks("promql")
    assert set(re.findall(r"\bcoord_\w+", "\n".join(queries))) - declared == set()


def test_the_alert_and_the_doctor_agree_on_saturation() -> None:
    (query,) = [rule["expr"] for rule in RULES if rule["alert"] == "CoordLeaderSaturated"]
    assert re.findall(r">=? ([\d.]+)", query) == [
        str(MAX_COMMIT_DELAY_MS / 1000),
        str(MIN_RECENT_WRITES),
    ]
    assert set(re.findall(r"\[(\w+)\]", query)) == {f"{RECENT_S // 60}m"}
    assert MAX_COMMIT_DELAY_MS / 1000 in BOUNDS_S, "within a bucket, quantiles are only estimates"


def test_the_alert_and_the_doctor_agree_on_tokens() -> None:
    (query,) = [rule["expr"] for rule in RULES if rule["alert"] == "CoordTokenExpiresSoon"]
    assert query.endswith(f"< {TOKEN_WARNING_MS // DAY_MS} * 86400")
    assert LONG_LIVED_TOKEN_MS == LONG_LIVED_MS


def test_the_dashboard_is_up_to_date() -> None:
    stored = json.loads(gen_grafana.PATH.read_text(encoding="utf-8"))
    assert stored == json.loads(gen_grafana.dashboard()), "run python -m scripts.lib.gen_grafana"


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("promtool"), reason="promtool is not installed")
def test_promtool_accepts_the_rules_and_the_guides_configuration(tmp_path: Path) -> None:
    shutil.copytree(FOLDER, tmp_path, dirs_exist_ok=True)
    (tmp_path / "prometheus.yml").write_text(Page("operations/monitoring.md").block("rule_files"))
    for arguments in ("check config prometheus.yml", "test rules alerts_test.yml"):
        command = ["promtool", *arguments.split()]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
