"""The settings of one node: flags over environment (COORD_*) over a TOML file, all checked.

Each mistake is reported in one line: the field, what was found, and what is allowed.
"""

from __future__ import annotations

import difflib
import ipaddress
import re
from collections.abc import Mapping
from contextvars import ContextVar
from pathlib import Path
from typing import Annotated, Any, Literal

from pydantic import (
    BaseModel,
    ConfigDict,
    Field,
    ValidationError,
    ValidationInfo,
    field_validator,
    model_validator,
)
from pydantic_settings import (
    BaseSettings,
    InitSettingsSource,
    NoDecode,
    PydanticBaseSettingsSource,
    SettingsConfigDict,
)

from coord.common.textfiles import parse_toml, read_text
from coord.replication.membership import MAX_MEMBERS
from coord.replication.names import ADDRESS_RULE, NAME_RULE, checked_address, checked_name
from coord.replication.port import Member
from coord.security.jwts import JwtRules

DEFAULT_CLIENT_PORT = 7400
PEER_PORT_OFFSET = 100
_MAX_FILE_BYTES = 256 * 1024
_BESIDE_THE_FILE = frozenset({"tls_dir", "jwt_keys", "backup_key_file", "backup_destination"})
_MEMBER_RULE = "id=peer_host:port,client_host:port"

JwtAlgorithm = Literal[
    "ES256", "ES384", "ES512", "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "EdDSA"
]

_file_values: ContextVar[Mapping[str, Any]] = ContextVar("_file_values")


class ConfigError(Exception):
    """Settings that cannot be used. `lines` has one line for each mistake. Nothing was started."""

    def __init__(self, lines: list[str]) -> None:
        super().__init__("\n".join(lines))
        self.lines = lines


def with_port(address: str, offset: int) -> str:
    """Return the same host with a port that is `offset` higher."""
    host, _, port = address.rpartition(":")
    return f"{host}:{int(port) + offset}"


def _is_url_or_no_destination(name: str, value: str) -> bool:
    return name == "backup_destination" and (not value or "://" in value or value[0] == "~")


def _is_loopback(address: str) -> bool:
    host = address.rpartition(":")[0].strip("[]")
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


class MemberConfig(BaseModel):
    """One node of the cluster. Also written as `id=peer_host:port,client_host:port`."""

    model_config = ConfigDict(extra="forbid", frozen=True)

    node_id: str = Field(description=NAME_RULE)
    peer_address: str = Field(description=ADDRESS_RULE)
    client_address: str = Field(description=ADDRESS_RULE)

    @model_validator(mode="before")
    @classmethod
    def _from_text(cls, value: Any) -> Any:
        if not isinstance(value, str):
            return value
        node_id, _, addresses = value.partition("=")
        peer, _, client = addresses.partition(",")
        return {"node_id": node_id, "peer_address": peer, "client_address": client}

    _check_name = field_validator("node_id")(checked_name)
    _check_addresses = field_validator("peer_address", "client_address")(checked_address)

    def as_member(self) -> Member:
        """Return the member in the form that replication uses."""
        return Member(self.node_id, self.peer_address, self.client_address)


def _setting(
    default: Any, allowed: str, meaning: str, low: int | None = None, high: int | None = None
) -> Any:
    """Declare a setting. `allowed` appears in the error for a wrong value, `meaning` in the
    documentation."""
    extra: dict[str, Any] = {"meaning": meaning}
    return Field(default, description=allowed, json_schema_extra=extra, ge=low, le=high)


def _milliseconds(default: int, low: int, high: int, meaning: str) -> Any:
    return _setting(default, f"milliseconds, {low} to {high}", meaning, low, high)


def _count(default: int, low: int, high: int, meaning: str) -> Any:
    return _setting(default, f"a whole number, {low} to {high}", meaning, low, high)


class ServerConfig(BaseSettings):
    """The settings of one node. Use `load_config`."""

    model_config = SettingsConfigDict(
        env_prefix="COORD_", extra="forbid", env_ignore_empty=True, validate_default=False
    )

    node_id: str = _setting("n1", NAME_RULE, "This node's ID, which must appear in `members`.")
    cluster_id: str = _setting(
        "coord", NAME_RULE, "The cluster's name. Nodes with a different one are rejected."
    )
    data_dir: Path | None = _setting(
        None,
        "a directory of this node's own (required unless in_memory)",
        "The directory for the Raft log, votes and snapshots. With a configuration file, it "
        "defaults to `data` in the same directory as the file.",
    )
    in_memory: bool = _setting(
        False,
        "true or false; true keeps nothing on disk, one node only",
        "Store nothing on disk. Intended for tests.",
    )
    listen: str = _setting(
        "",
        ADDRESS_RULE,
        "The address on which to listen for clients. Defaults to this node's client address in "
        "`members`.",
    )
    advertise: str = _setting(
        "", ADDRESS_RULE, "The client address to advertise. Defaults to the one in `members`."
    )
    peer_listen: str = _setting(
        "",
        ADDRESS_RULE,
        "The address on which to listen for other nodes. Defaults to this node's peer address in "
        "`members`.",
    )
    peer_advertise: str = _setting(
        "", ADDRESS_RULE, "The peer address to advertise. Defaults to the one in `members`."
    )
    http_listen: str = _setting(
        "",
        ADDRESS_RULE,
        "The address on which to serve `/metrics`, `/healthz` and `/readyz`, over plain HTTP and "
        "without authentication. If empty, they are not served.",
    )
    metrics_names: Annotated[tuple[str, ...], NoDecode] = _setting(
        (),
        "names or patterns such as reports, gpu-* or *; ',' between them",
        "The queues, workflows and limits that `/metrics` reports by name. The rest are combined. "
        "Defaults to all without TLS, and to none with TLS.",
    )
    metrics_max_names: int = _count(
        200,
        0,
        2_000,
        "The maximum number of queues that `/metrics` reports by name, and likewise of workflows "
        "and of limits.",
    )
    members: Annotated[tuple[MemberConfig, ...], NoDecode] = _setting(
        (),
        f"1 to {MAX_MEMBERS} of {_MEMBER_RULE}, ';' between them",
        "The initial members: each node's ID, peer address and client address. After the first "
        "start, membership is stored in the Raft log.",
    )

    tls_dir: Path | None = _setting(
        None,
        "a directory with ca.crt, node.crt and node.key (coord init makes it)",
        "The directory with this node's certificates. Setting it enables TLS on all connections "
        "and requires every caller to authenticate. In a configuration file, a relative path is "
        "resolved from the file's directory.",
    )
    client_certificates: bool = _setting(
        False,
        "true or false; true needs tls_dir",
        "Require clients to present a certificate trusted by the cluster (mutual TLS); a token "
        "alone is not enough.",
    )
    insecure: bool = _setting(
        False,
        "true or false",
        "Allow listening on non-loopback addresses without TLS. Anyone who can connect then has "
        "full access.",
    )
    admin_token_hash: str = _setting(
        "",
        "the SHA-256 of a token as 64 hexadecimal digits (coord init writes it)",
        "The hash of the initial administrator token. Set a new hash to regain access after a "
        "lockout.",
    )
    jwt_issuer: str = _setting(
        "",
        "the text that tokens have as iss; a URL (https://...) for OpenID Connect",
        "The issuer whose JWTs are accepted. If empty, JWT authentication is disabled.",
    )
    jwt_audience: str = _setting(
        "", "a text", "The required `aud` claim of JWTs. Defaults to `cluster_id`."
    )
    jwt_keys: Path | None = _setting(
        None,
        "a file with public keys: PEM, or a JSON Web Key Set",
        "The public keys that verify JWTs. Defaults to the keys that the issuer publishes through "
        "OpenID Connect.",
    )
    jwt_algorithms: Annotated[tuple[JwtAlgorithm, ...], NoDecode] = _setting(
        ("ES256", "RS256", "EdDSA"),
        "any of ES256, ES384, ES512, RS256, RS384, RS512, PS256, PS384, PS512, EdDSA; ',' between "
        "them",
        "The accepted JWT signature algorithms.",
    )
    jwt_user_claim: str = _setting(
        "sub", "the name of a claim", "The JWT claim that holds the user name."
    )

    reflection: bool = _setting(
        False,
        "true or false",
        "Enable gRPC reflection, which describes the API to any caller. Always enabled without "
        "TLS.",
    )
    max_calls_per_second: int = _count(
        0, 0, 1_000_000, "The rate limit for each user on this node. 0 means unlimited."
    )

    log_level: Literal["debug", "info", "warning", "error"] = _setting(
        "info", "debug, info, warning or error", "The minimum severity to log."
    )
    log_format: Literal["console", "json"] = _setting(
        "console", "console or json", "The format of log lines."
    )

    election_timeout_ms: int = _milliseconds(
        600,
        60,
        60_000,
        "How long a follower waits without hearing from the leader before it starts an election. "
        "The actual wait is randomized, up to 1.7 times this value.",
    )
    heartbeat_interval_ms: int = _milliseconds(
        50,
        10,
        10_000,
        "The longest interval between heartbeats from a busy leader. Must be less than a third of "
        "`election_timeout_ms`.",
    )
    idle_heartbeat_interval_ms: int = _milliseconds(
        0,
        0,
        20_000,
        "The heartbeat interval while there are no writes. 0 means a quarter of "
        "`election_timeout_ms`. On an idle cluster, stale reads report ages of up to three "
        "intervals.",
    )
    leader_lease_ms: int = _milliseconds(
        0,
        0,
        1_000,
        "How long the leader may serve reads without contacting its followers. 0 disables lease "
        "reads. Must not exceed `election_timeout_ms`. Leases assume that clock rates differ by "
        "at most 20%, and lengthen a failover by this duration.",
    )
    leader_wait_ms: int = _milliseconds(
        2_000, 0, 60_000, "How long a call waits for a leader before it is rejected."
    )
    hold_back_ms: int = _milliseconds(
        250,
        0,
        5_000,
        "How long keep-alives and lease renewals are delayed so that they can share a log entry.",
    )
    shutdown_grace_ms: int = _milliseconds(
        5_000, 0, 600_000, "How long calls in flight may take to finish when the node shuts down."
    )
    transfer_timeout_ms: int = _milliseconds(
        3_000, 1, 60_000, "The timeout for a leadership transfer."
    )
    bootstrap_wait_ms: int = _milliseconds(
        1_000,
        0,
        600_000,
        "How long a node with an empty data directory waits to be called by an existing cluster "
        "before it takes part in founding a new one, which also needs `coord bootstrap`.",
    )
    state_check_interval_ms: int = _milliseconds(
        10_000, 0, 86_400_000, "How often nodes compare their state digests. 0 disables the check."
    )

    max_message_bytes: int = _count(
        8 * 1024 * 1024, 64 * 1024, 32 * 1024 * 1024, "The maximum size of a client request."
    )
    max_waiting_requests: int = _count(
        20_000,
        1,
        1_000_000,
        "The maximum number of requests waiting to be proposed. Further requests are rejected "
        "with BUSY.",
    )
    max_waiting_bytes: int = _count(
        256 * 1024 * 1024,
        1024 * 1024,
        1 << 36,
        "The maximum total size of the requests waiting to be proposed.",
    )
    max_entry_requests: int = _count(
        4_096, 1, 100_000, "The maximum number of requests batched into one log entry."
    )
    max_entry_bytes: int = _count(
        4 * 1024 * 1024,
        64 * 1024,
        32 * 1024 * 1024,
        "The maximum size of a log entry that batches several requests.",
    )
    pipeline: int = _count(3, 1, 64, "The maximum number of log entries in flight.")
    segment_bytes: int = _count(
        64 * 1024 * 1024,
        64 * 1024,
        1 << 32,
        "The size at which the Raft log starts a new segment file.",
    )
    journal_reserve_bytes: int = _count(
        256 * 1024,
        0,
        1 << 30,
        "How much disk space the Raft log preallocates, so that a sync does not have to update "
        "the file size.",
    )
    snapshot_entries: int = _count(
        100_000, 100, 100_000_000, "Take a snapshot after this many log entries."
    )
    keep_entries: int = _count(
        10_000,
        1,
        10_000_000,
        "How many log entries to keep after a snapshot, so that lagging followers can catch up.",
    )
    snapshot_bytes: int = _count(
        256 * 1024 * 1024, 64 * 1024, 1 << 40, "Take a snapshot after this many bytes of log."
    )
    seal_after_ms: int = _milliseconds(
        60_000,
        0,
        86_400_000,
        "How long a task must be waiting or finished before the leader packs its journal and moves "
        "the outcomes to disk. 0 disables this.",
    )

    backup_destination: str = _setting(
        "",
        "a directory, or s3://BUCKET/PREFIX",
        "Where the leader stores scheduled backups. If empty, it takes none. Use the same backup "
        "settings on every node.",
    )
    backup_interval_ms: int = _milliseconds(
        3_600_000, 1_000, 31 * 86_400_000, "The interval between scheduled backups."
    )
    backup_log_interval_ms: int = _milliseconds(
        0, 0, 3_600_000, "How often the leader also backs up new log entries. 0 turns that off."
    )
    backup_keep: int = _count(24, 1, 100_000, "How many scheduled backups to keep.")
    backup_history: bool = _setting(
        True, "true or false", "Include the run history in scheduled backups."
    )
    backup_key_file: Path | None = _setting(
        None, "a file from coord backup keygen", "The key that encrypts scheduled backups."
    )
    backup_disabled: bool = _setting(
        False,
        "true or false",
        "Turn off the scheduled backups of a cluster that has had them. Otherwise a leader without "
        "`backup_destination` raises an alarm.",
    )
    backup_unencrypted: bool = _setting(
        False,
        "true or false",
        "Stop encrypting the backups of a cluster that has encrypted them. Otherwise a leader "
        "without `backup_key_file` stores none.",
    )

    @classmethod
    def settings_customise_sources(
        cls,
        settings_cls: type[BaseSettings],
        init_settings: PydanticBaseSettingsSource,
        env_settings: PydanticBaseSettingsSource,
        dotenv_settings: PydanticBaseSettingsSource,
        file_secret_settings: PydanticBaseSettingsSource,
    ) -> tuple[PydanticBaseSettingsSource, ...]:
        """Return the sources in their order: flags, then the environment, then the file."""
        from_file = InitSettingsSource(settings_cls, dict(_file_values.get({})))
        # A file of variables that was saved on Windows leaves a carriage return in each value.
        trimmed = {name: text for name, one in env_settings().items() if (text := one.strip())}
        return (init_settings, InitSettingsSource(settings_cls, trimmed), from_file)

    @field_validator("*", mode="before")
    @classmethod
    def _on_one_line(cls, value: Any, info: ValidationInfo) -> Any:
        """A flag gets that carriage return too, if a script takes its value from a variable."""
        is_text = isinstance(value, str | Path) and info.field_name != "members"
        if is_text and re.search(r"[\r\n]", str(value)):
            raise ValueError("a line break")
        return value

    @field_validator("node_id", "cluster_id")
    @classmethod
    def _names(cls, value: str) -> str:
        return checked_name(value)

    @field_validator("listen", "advertise", "peer_listen", "peer_advertise", "http_listen")
    @classmethod
    def _addresses(cls, value: str) -> str:
        return checked_address(value)

    @field_validator("admin_token_hash")
    @classmethod
    def _hashes(cls, value: str) -> str:
        if not re.fullmatch(r"[0-9a-fA-F]{64}", value):
            raise ValueError("not a hash")
        return value.lower()

    @field_validator("jwt_algorithms", "metrics_names", mode="before")
    @classmethod
    def _split_at_commas(cls, value: Any) -> Any:
        if isinstance(value, str):
            return tuple(one.strip() for one in value.split(",") if one.strip())
        return value

    @field_validator("members", mode="before")
    @classmethod
    def _split_members(cls, value: Any) -> Any:
        if isinstance(value, str):
            return tuple(one.strip() for one in value.split(";") if one.strip())
        return value

    @model_validator(mode="after")
    def _fits_together(self) -> ServerConfig:
        if self.data_dir is None and not self.in_memory:
            raise ValueError("data_dir: is missing; set it to a directory that only this node uses")
        if self.in_memory and len(self.members) > 1:
            raise ValueError(
                "in_memory: works only with a single node; set it to false for several members"
            )
        if self.backup_log_interval_ms and (self.in_memory or not self.backup_destination):
            raise ValueError(
                "backup_log_interval_ms: needs backup_destination and a log on disk; set "
                "backup_destination and data_dir, or set it to 0"
            )
        if self.backup_disabled and self.backup_destination:
            raise ValueError("backup_disabled: conflicts with backup_destination; remove one")
        if self.backup_unencrypted and self.backup_key_file:
            raise ValueError("backup_unencrypted: conflicts with backup_key_file; remove one")
        self._check_times()
        if self.members:
            self._check_members()
        self._fill_in_addresses()
        self._check_security()
        return self

    def _check_times(self) -> None:
        timeout = f"election_timeout_ms ({self.election_timeout_ms})"
        for name in ("heartbeat_interval_ms", "idle_heartbeat_interval_ms"):
            found = getattr(self, name)
            if found * 3 >= self.election_timeout_ms:
                raise ValueError(f"{name}: found {found}; allowed: less than a third of {timeout}")
        if self.leader_lease_ms > self.election_timeout_ms:
            raise ValueError(
                f"leader_lease_ms: found {self.leader_lease_ms}; allowed: at most {timeout}"
            )

    def _check_members(self) -> None:
        ids = [member.node_id for member in self.members]
        if len(ids) > MAX_MEMBERS:
            raise ValueError(f"members: found {len(ids)}; allowed: 1 to {MAX_MEMBERS}")
        if self.node_id not in ids:
            raise ValueError(
                f"node_id: found {self.node_id!r}; allowed: one of members ({', '.join(ids)})"
            )
        addresses = [a for m in self.members for a in (m.peer_address, m.client_address)]
        for what in (ids, addresses):
            twice = sorted({one for one in what if what.count(one) > 1})
            if twice:
                raise ValueError(
                    f"members: {', '.join(twice)} appears more than once; every id and address "
                    "must be unique"
                )

    def _fill_in_addresses(self) -> None:
        own = next((one for one in self.members if one.node_id == self.node_id), None)
        default = own.client_address if own else f"127.0.0.1:{DEFAULT_CLIENT_PORT}"
        self.listen = self.listen or default
        self.advertise = self.advertise or (own.client_address if own else self.listen)
        default = own.peer_address if own else with_port(self.listen, PEER_PORT_OFFSET)
        self.peer_listen = self.peer_listen or default
        default = own.peer_address if own else with_port(self.advertise, PEER_PORT_OFFSET)
        self.peer_advertise = self.peer_advertise or default

    def _check_security(self) -> None:
        """Refuse to serve others without TLS, unless the operator has said that this is meant."""
        if self.tls_dir is not None:
            if self.insecure:
                raise ValueError("insecure: cannot be combined with tls_dir; remove one of them")
            return
        for name in ("client_certificates", "admin_token_hash", "jwt_issuer"):
            if getattr(self, name):
                raise ValueError(f"{name}: works only with TLS; set tls_dir as well")
        if self.insecure:
            return
        used = ("listen",) if self.in_memory else ("listen", "peer_listen")
        for name in used:
            address = getattr(self, name)
            if not _is_loopback(address):
                raise ValueError(
                    f"{name}: {address!r} is reachable from other machines, but this node has no "
                    "TLS; set tls_dir ('coord init' creates the certificates), use a loopback "
                    "address such as 127.0.0.1, or set insecure = true (--insecure) to give full "
                    "access to anyone who can connect"
                )

    def jwt_rules(self) -> JwtRules | None:
        """Return what JWTs must have, or None if none are accepted."""
        if not self.jwt_issuer:
            return None
        return JwtRules(
            self.jwt_issuer,
            self.jwt_audience or self.cluster_id,
            self.jwt_algorithms,
            self.jwt_keys,
            self.jwt_user_claim,
        )

    def forwarding_host(self) -> str:
        """Return the host to which other nodes forward calls, or "" if there are no others. They
        use the address in `members`, whatever this node advertises."""
        own = [one.client_address for one in self.members if one.node_id == self.node_id]
        return own[0].rpartition(":")[0] if own and len(self.members) > 1 else ""

    def cluster_members(self) -> tuple[Member, ...]:
        """Return all nodes. Without a list of members, this node is the only one."""
        if self.members:
            return tuple(member.as_member() for member in self.members)
        return (Member(self.node_id, self.peer_advertise, self.advertise),)


def load_config(
    flags: Mapping[str, Any] | None = None, config_file: Path | str | None = None
) -> ServerConfig:
    """Return the settings from `flags` (None = not given), COORD_* and the TOML file. Raises
    ConfigError."""
    values = _read_file(Path(config_file)) if config_file is not None else {}
    given = {name: value for name, value in (flags or {}).items() if value is not None}
    _refuse_unknown(given, "")
    token = _file_values.set(values)
    try:
        return ServerConfig(**given)
    except ValidationError as error:
        raise ConfigError(_explain(error)) from None
    finally:
        _file_values.reset(token)


def _read_file(path: Path) -> dict[str, Any]:
    try:
        values = parse_toml(read_text(path, _MAX_FILE_BYTES))
    except OSError as error:
        raise ConfigError([f"{path}: cannot be read: {error.strerror}"]) from None
    except ValueError as error:
        raise ConfigError([f"{path}: is not valid TOML: {error}"]) from None
    _refuse_unknown(values, f"{path}: ")
    for name in _BESIDE_THE_FILE & values.keys():
        if isinstance(values[name], str) and not _is_url_or_no_destination(name, values[name]):
            values[name] = str(path.parent / values[name])
    values.setdefault("data_dir", str(path.parent / "data"))
    return values


def _refuse_unknown(values: Mapping[str, Any], where: str) -> None:
    known = list(ServerConfig.model_fields)
    lines = []
    for name in values:
        if name not in known:
            close = difflib.get_close_matches(name, known, n=1)
            hint = f"did you mean {close[0]}?" if close else f"allowed: {', '.join(known)}"
            lines.append(f"{where}{name}: is not a setting; {hint}")
    if lines:
        raise ConfigError(lines)


def _explain(error: ValidationError) -> list[str]:
    lines = []
    for problem in error.errors():
        where = [str(part) for part in problem["loc"]]
        if not where:
            lines.append(problem["msg"].removeprefix("Value error, "))
            continue
        allowed = _allowed(where)
        if problem["type"] == "missing":
            found = "is missing"
        elif problem["type"] == "extra_forbidden":
            found, allowed = "is not a setting", ", ".join(MemberConfig.model_fields)
        else:
            found = f"found {problem['input']!r}"
        lines.append(f"{'.'.join(where)}: {found}; allowed: {allowed}")
    return lines


def _allowed(where: list[str]) -> str:
    fields: Mapping[str, Any] = ServerConfig.model_fields
    if where[0] == "members" and len(where) == 3:
        fields, where = MemberConfig.model_fields, where[2:]
    field = fields.get(where[0])
    return (field.description if field else None) or "see the documentation"
