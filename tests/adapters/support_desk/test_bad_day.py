"""The support desk survives outages of its model server and its database under `chaos run`, and
bills each tenant correctly. `tests/support/bad_day.py` has the sequence of events."""

from __future__ import annotations

import json
import os
import re
import shlex
import subprocess
import sys
import time
from datetime import datetime, timedelta
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest

pytest.importorskip("openai", reason="openai is not installed: pip install -e '.[dev]'")

import httpx2
import sqlalchemy as sa

from coord.cli.history.cost import _report_json
from coord.client import LimitBudget
from coord.integrations.usage import metered
from coord.testing import LocalCluster
from examples.playground import ROOT
from examples.support import books, desk, model
from tests.support.bad_day import Month, Provider, Request, months_in, problems
from tests.support.databases import postgresql
from tests.support.model_api import openai_client
from tests.support.ports import free_ports

OUTAGE_S = 120

BILL = [Request("acme", 10, 1, 30), Request("acme", 20, 2, 30)]
EXACT = Month(2, 0, 30, 3, 135_000, billed=33, estimated=0, spent=33)
ONE_LOST = Month(1, 1, 20, 2, 90_000, billed=22, estimated=500, spent=522)


@pytest.mark.parametrize(
    ("bill", "month", "expected"),
    [
        (BILL, EXACT, ""),
        (BILL, ONE_LOST, ""),
        (BILL, ONE_LOST._replace(unknown_calls=0), "billed for 2 requests"),
        (BILL[:1], EXACT, "billed for 1 requests"),
        ([*BILL, Request("globex", 1, 1, 30)], EXACT, "globex was billed"),
        ([BILL[0], BILL[1]._replace(input=21)], EXACT, "differ from the bill"),
        ([BILL[0], BILL[1]._replace(input=21)], ONE_LOST, "differ from the bill"),
        (BILL, EXACT._replace(nano_usd=270_000), "wrong price"),
        (BILL, EXACT._replace(spent=44), "budget does not match"),
        (BILL, EXACT._replace(billed=22, spent=22), "budget does not match"),
        ([one._replace(budget=11) for one in BILL], EXACT, "after it had spent 11 of 11"),
    ],
)
def test_the_check_of_the_bill(bill: list[Request], month: Month, expected: str) -> None:
    found = problems(bill, {"acme": month})
    assert [expected in one for one in found] == ([True] if expected else [])


@pytest.mark.slow
@pytest.mark.usefixtures("desk_app")
@pytest.mark.parametrize(
    ("fault", "expected"),
    [("none", ""), ("soft budget", "after it had spent"), ("no meter", "was billed for")],
)
async def test_the_check_catches_a_planted_fault(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch, fault: str, expected: str
) -> None:
    provider, client = Provider(), cluster.client
    llm = openai_client(httpx2.ASGITransport(provider), "http://127.0.0.1:9")
    if fault != "no meter":
        llm = metered(llm, model.BUDGETS | {model.PLAN: model.BUDGETS[model.BUDGET]})
    monkeypatch.setattr(model, "client", lambda: llm)
    monkeypatch.setenv("SUPPORT_MODEL", "scripted")
    plan = LimitBudget(1, per="month", hard=fault != "soft budget")
    await client.limits.set(model.PLAN, budget=plan, by="tenant")
    await provider.set_budget(client, "acme", 50)
    cluster.work(desk.agent)
    await desk.reply.options(labels={"tenant": "acme"}).submit("ada", "Where is order 21?")
    await cluster.advance(minutes=1)
    assert provider.bill
    report = _report_json(await client.history.cost(by="label:tenant"))
    found = list(problems(provider.bill, await months_in(client, report)))
    assert expected in found[0] if expected else not found


def zone_whose_month_continues() -> str:
    now = datetime.now(ZoneInfo("Europe/Berlin"))
    return "Europe/Berlin" if (now + timedelta(hours=1)).month == now.month else "America/New_York"


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.integration
@pytest.mark.timeout(1_500)
def test_two_outages_of_two_minutes(tmp_path: Path) -> None:
    pytest.importorskip("psycopg", reason="psycopg is not installed: pip install '.[sql-tests]'")
    python, away = shlex.quote(sys.executable), tmp_path / "database-away"
    command = [
        *(sys.executable, "-m", "chaos", "run", "--seed", "1", "-o", "json"),
        *("--out", str(tmp_path / "run"), "--duration", str(OUTAGE_S * 2.5), "--drain", "600"),
        *("--worker", f"{python} -m agentnode run examples.support.desk --slots 20"),
        *("--load", f"{python} -m tests.support.bad_day load"),
        *("--check", f"{python} -m tests.support.bad_day check"),
    ]
    site, provider, smtp = free_ports(3)
    with postgresql() as database, (tmp_path / "verdict.json").open("w+") as output:
        books.REFUNDS.create(sa.create_engine(database.url, poolclass=sa.NullPool))
        settings = {
            "BAD_DAY_DATABASE_AWAY": str(away),
            "BAD_DAY_OUTAGE_S": str(OUTAGE_S),
            "BAD_DAY_ZONE": zone_whose_month_continues(),
            "OPENAI_API_KEY": "unused",
            "OPENAI_BASE_URL": f"http://127.0.0.1:{provider}",
            "SUPPORT_BANK_SECRET": "whsec_only_for_tests",
            "SUPPORT_PLANS": "1",
            "SUPPORT_DATABASE_URL": database.url,
            "SUPPORT_MODEL": "scripted",
            "SUPPORT_SMTP_PORT": str(smtp),
            "SUPPORT_URL": f"http://127.0.0.1:{site}",
        }
        with subprocess.Popen(command, cwd=ROOT, env=os.environ | settings, stdout=output) as chaos:
            try:
                while chaos.poll() is None:
                    (database.stop if away.exists() else database.start)()
                    time.sleep(0.2)
            finally:
                chaos.terminate()
        output.seek(0)
        verdict = output.read()
    assert chaos.returncode == 0, verdict
    promises = json.loads(verdict)["promises"]
    assert promises["check command"]["valid"] is True
    assert promises["faults hit work"]["lost_leases"] > 0
    assert promises["no run dead"]["dead"] == promises["no run dead"]["dead_inside_other_runs"] == 0
    logs = "".join(one.read_text() for one in tmp_path.rglob("worker-*.log"))
    retried = set(re.findall(r"will be tried again.* step='step (\w+)", logs))
    assert retried >= {"call_model", "stream_model", "order_status", "add_refund", "recall_parcel"}
