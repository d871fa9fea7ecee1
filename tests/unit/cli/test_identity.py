"""`coord whoami`, `user`, `role`, `token`, `certificate revoke` and `audit`, and the common options
that say who somebody is."""

from __future__ import annotations

import io
import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from coord.client import (
    AuditPage,
    AuditRecord,
    Binding,
    CallerIdentity,
    NewToken,
    Role,
    Rule,
    TokenInfo,
    User,
)
from coord.common.audit_chain import chain_hash
from coord.security.credentials import load_credentials
from tests.support.cli import Cli

TOKEN = "coord.f." + "S" * 43
ANN = User("ann", (Binding("worker"), Binding("reader", "*")), has_password=True)


@pytest.fixture
def cli(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Cli:
    return Cli(monkeypatch, capsys)


def _typed(monkeypatch: pytest.MonkeyPatch, text: str) -> None:
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(text.encode())))


def _shown(cli: Cli) -> Any:
    """The credentials with which the last client was made."""
    return cli.client.made[-1][1]["credentials"].read()


def test_credentials_come_from_options_on_both_sides_of_the_command(
    cli: Cli, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cli.client.replies["auth.whoami"] = CallerIdentity("ann", "token", ANN.bindings, "k1", 0)
    file = tmp_path / "token"
    file.write_text(TOKEN + "\n")
    assert cli("--token", f"@{file}", "whoami", "--namespace", "team").code == 0
    assert (_shown(cli).token, _shown(cli).namespace) == (TOKEN, "team")
    _typed(monkeypatch, TOKEN)
    assert "worker, reader@*" in cli("whoami", "--token", "-").out
    assert _shown(cli).token == TOKEN
    monkeypatch.setenv("COORD_TOKEN", TOKEN)
    assert cli("whoami", "-o", "json").json["roles"][1] == {"role": "reader", "namespace": "*"}
    assert _shown(cli).token == TOKEN


def test_wrong_credentials_are_a_wrong_usage_and_not_shown(cli: Cli, tmp_path: Path) -> None:
    found = cli("whoami", "--token", "S" * 43)
    assert (found.code, found.err.count("\n")) == (2, 1)
    assert "S" * 43 not in found.err
    file = tmp_path / "c.toml"
    file.write_text(f'token = "{TOKEN}"')
    file.chmod(0o640)
    assert f"chmod 600 {file}" in cli("whoami", "--credentials", str(file)).err


def test_nobody_needs_an_identity_in_an_open_cluster(cli: Cli) -> None:
    cli.client.replies["auth.whoami"] = CallerIdentity("", "anonymous")
    assert "not secured" in cli("whoami").out


def test_a_user_is_made_with_roles_and_a_password(
    cli: Cli, monkeypatch: pytest.MonkeyPatch
) -> None:
    cli.client.replies["auth.put_user"] = ANN
    _typed(monkeypatch, "correct horse\n")
    found = cli("user", "create", "ann", "--role", "worker", "--role", "reader@*", "--password")
    assert "worker, reader@*" in found.out
    ((_, arguments, options),) = cli.client.calls
    assert arguments == ("ann", list(ANN.bindings))
    assert options == {"password": "correct horse", "only_new": True, "force": False}
    _typed(monkeypatch, "")
    assert "no password" in cli("user", "create", "ann", "--password").err
    assert "ROLE@NAMESPACE" in cli("user", "create", "ann", "--role", "@team").err


def test_a_change_of_a_user_keeps_the_rest(cli: Cli) -> None:
    cli.client.replies |= {"auth.get_user": replace(ANN, disabled=True, mod_revision=5)}
    cli.client.replies["auth.put_user"] = ANN
    assert cli("user", "set", "ann", "--no-password").code == 0
    kept = {"disabled": True, "expected_revision": 5, "force": False}
    assert cli.client.calls[-1][1:] == (("ann", ANN.bindings), {"password": "", **kept})
    assert cli("user", "set", "ann", "--role", "admin@*").code == 0
    admin = (Binding("admin", "*"),)
    assert cli.client.calls[-1][1:] == (("ann", admin), {"password": None, **kept})
    assert cli("user", "enable", "ann").code == 0
    assert cli.client.calls[-1][1:] == (
        ("ann", ANN.bindings),
        {"password": None, "disabled": False, "expected_revision": 5, "force": False},
    )
    assert cli("user", "set", "ann", "--role", "worker", "--no-roles").code == 2
    assert cli("user", "set", "ann").code == 2


def test_a_role_is_told_as_it_is_written(cli: Cli) -> None:
    cli.client.replies["auth.put_role"] = None
    texts = ["submit queue:mail-*", "read,write key:/a../c", "read queue,lock", "work queue:one"]
    given = [one for text in texts for one in ("--allow", text)]
    assert cli("role", "set", "mail", *given).out.strip().endswith("; ".join(texts))
    rules = cli.client.calls[-1][1][1]
    assert rules[0] == Rule("submit", "queue", b"mail-", b"mail.")
    assert rules[1:3] == [Rule("read", "key", b"/a", b"/c"), Rule("write", "key", b"/a", b"/c")]
    assert rules[-1] == Rule("work", "queue", b"one", b"one\0")
    cli.client.replies["auth.list_roles"] = [Role("mail", tuple(rules))]
    assert cli("role", "get", "mail").out.splitlines() == texts
    assert cli("role", "get", "other").code == 1


@pytest.mark.parametrize(
    ("rule", "said"),
    [
        ("submit", "a rule must be VERB THING"),
        ("submit queue:", "a rule must be VERB THING"),
        ("read queue,key:a", "a rule must be VERB THING"),
        ("delete key", "unknown verb 'delete'"),
        ("read keys", "unknown resource type 'keys'"),
        ("read key:b..a", "is empty"),
    ],
)
def test_a_wrong_rule_has_a_line(cli: Cli, rule: str, said: str) -> None:
    found = cli("role", "set", "r", "--allow", rule)
    assert (found.code, said in found.err) == (2, True), found.err


def test_a_token_is_printed_once_or_written_to_a_file(cli: Cli, tmp_path: Path) -> None:
    cli.client.replies |= {"auth.create_token": NewToken(TOKEN, "k7", 5), "endpoints": "h:1"}
    cli.client.endpoints = ("h:1", "h:2")
    assert cli("token", "create", "--user", "ann", "--ttl", "7d").out == TOKEN + "\n"
    options = {"ttl_ms": 7 * 86_400_000, "roles": (), "note": ""}
    assert cli.client.calls[-1][1:] == (("ann",), options)
    file = tmp_path / "ann.toml"
    found = cli("token", "create", "--out", str(file), "-o", "json")
    assert found.json == {"id": "k7", "expires_unix_ms": 5, "file": str(file)}
    written = load_credentials(file)
    assert (written.token, written.endpoints) == (TOKEN, "h:1,h:2")


def test_a_join_token_is_for_an_hour_and_for_one_node(cli: Cli) -> None:
    cli.client.replies["auth.create_join_token"] = NewToken("coord-join.f.s.e", "k8", 5)
    assert cli("token", "create", "--node", "n4").out == "coord-join.f.s.e\n"
    assert cli.client.calls[-1][1:] == (("n4",), {"ttl_ms": 3_600_000})
    assert cli("token", "create", "--node", "n4", "--user", "ann").code == 2


def test_tokens_are_listed_without_secrets(cli: Cli) -> None:
    token = TokenInfo("k1", "api", "ann", "laptop", ("reader",), 1_700_000_000_000)
    cli.client.replies["auth.list_tokens"] = [token]
    assert cli("token", "list", "-o", "json").json["tokens"][0]["roles"] == ["reader"]
    assert "laptop" in cli("token", "list").out


def test_a_certificate_is_revoked_as_openssl_names_it(cli: Cli) -> None:
    cli.client.replies["auth.revoke_certificate"] = None
    assert cli("certificate", "revoke", "serial=7F:0A", "--until", "2030-01-01T00:00Z").code == 0
    assert cli.client.calls[-1][1:] == (("7f0a",), {"until_unix_ms": 1_893_456_000_000})
    assert cli("certificate", "revoke", "n1").code == 2


# ---- the audit log


def _records(count: int) -> list[AuditRecord]:
    records: list[AuditRecord] = []
    for number in range(1, count + 1):
        fields = (number, 1_000 * number, "token:k1", "ann", "coord.v1.Auth/PutUser", "bö", "done")
        before = records[-1].hash if records else b""
        records.append(AuditRecord(*fields, 1, chain_hash(before, *fields, 1)))
    return records


def _serve(cli: Cli, records: list[AuditRecord]) -> None:
    def page(*, after: int, limit: int) -> AuditPage:
        left = [record for record in records if record.number > after]
        before = next((one.hash for one in reversed(records) if one.number <= after), b"")
        return AuditPage(tuple(left[:2]), before, len(left) > 2)

    cli.client.replies["auth.audit"] = page


def test_the_log_is_listed_exported_and_verified_over_its_pages(cli: Cli, tmp_path: Path) -> None:
    records = _records(5)
    _serve(cli, records)
    assert len(cli("audit", "list", "-o", "json").json["records"]) == 5
    assert (
        len(cli("audit", "list", "--limit", "3", "--after", "1", "-o", "json").json["records"]) == 3
    )
    found = cli("audit", "verify", "-o", "json").json
    assert found == {"valid": True, "records": 5, "last_hash": records[-1].hash.hex()}
    file = tmp_path / "audit.jsonl"
    for after, is_whole in (("0", True), ("3", False)):
        file.write_text(cli("audit", "export", "--after", after).out)
        found = cli("audit", "verify", str(file))
        assert found.code == 0
        assert ("records before 4 are no longer available" in found.out) is not is_whole


def test_a_list_says_when_the_oldest_records_are_gone(cli: Cli) -> None:
    _serve(cli, _records(5)[2:])
    assert "records before 3 are no longer available" in cli("audit", "list").err
    assert cli("audit", "list", "--after", "2").err == ""


def test_the_first_record_that_is_wrong_is_named(cli: Cli, tmp_path: Path) -> None:
    records = _records(5)
    _serve(cli, [*records[:2], replace(records[2], user="bob"), *records[3:]])
    assert "the hash chain is broken between records 2 and 3" in cli("audit", "verify").err
    _serve(cli, [*records[:2], *records[3:]])
    assert "the hash chain is broken between records 2 and 4" in cli("audit", "verify").err
    _serve(cli, records)
    file = tmp_path / "audit.jsonl"
    lines = cli("audit", "export").out.splitlines()
    file.write_text("\n".join([*lines[:3], json.dumps(json.loads(lines[3]) | {"times": 2})]))
    found = cli("audit", "verify", str(file))
    assert (found.code, "between records 3 and 4" in found.err) == (1, True)
    file.write_text("{}\n")
    assert "line 1 of" in cli("audit", "verify", str(file)).err
