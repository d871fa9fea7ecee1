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

from pydantic import BaseModel, ConfigDict, Field, ValidationError, field_validator, model_validator
from pydantic_settings import (
    BaseSettings,
    InitSettingsSource,
    NoDecode,
    PydanticBaseSettingsSource,
    SettingsConfigDict,
)

from coord.replication.membership import MAX_MEMBERS
from coord.replication.names import ADDRESS_RULE, NAME_RULE, checked_address, checked_name
from coord.replication.port import Member
from coord.security.jwts import JwtRules
from coord.textfiles import parse_toml, read_text

DEFAULT_CLIENT_PORT = 7400
PEER_PORT_OFFSET = 100
_MAX_FILE_BYTES = 256 * 1024
_BESIDE_THE_FILE = frozenset({"tls_dir", "jwt_keys"})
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

    node_id: str = _setting("n1", NAME_RULE, "The name of this node, one of `members`.")
    cluster_id: str = _setting(
        "coord", NAME_RULE, "The name of the cluster: nodes of another one are refused."
    )
    data_dir: Path | None = _setting(
        None,
        "a directory of this node's own (required unless in_memory)",
        "Where the log, the votes and the snapshots are kept. With a configuration file, the "
        "default is the directory `data` beside it.",
    )
    in_memory: bool = _setting(
        False,
        "true or false; true keeps nothing on disk, one node only",
        "Keep nothing on disk, for tests.",
    )
    listen: str = _setting(
        "", ADDRESS_RULE, "Where clients connect; empty: this node's client address in `members`."
    )
    advertise: str = _setting(
        "", ADDRESS_RULE, "The client address that others are told; empty: as in `members`."
    )
    peer_listen: str = _setting(
        "", ADDRESS_RULE, "Where the other nodes connect; empty: its peer address in `members`."
    )
    peer_advertise: str = _setting(
        "", ADDRESS_RULE, "The peer address that others are told; empty: as in `members`."
    )
    members: Annotated[tuple[MemberConfig, ...], NoDecode] = _setting(
        (),
        f"1 to {MAX_MEMBERS} of {_MEMBER_RULE}, ';' between them",
        "How the cluster begins: the id, the peer address and the client address of each node. "
        "Once it runs, the members stand in the log.",
    )

    tls_dir: Path | None = _setting(
        None,
        "a directory with ca.crt, node.crt and node.key (coord init makes it)",
        "The certificates of this node. With them, all connections use TLS, and every caller needs "
        "credentials. In a configuration file, a relative path begins at the file.",
    )
    client_certificates: bool = _setting(
        False,
        "true or false; true needs tls_dir",
        "Clients need a certificate of the cluster as well, not only a token.",
    )
    insecure: bool = _setting(
        False,
        "true or false",
        "Listen without TLS on addresses that other machines reach. Whoever reaches them can do "
        "everything.",
    )
    admin_token_hash: str = _setting(
        "",
        "the SHA-256 of a token as 64 hexadecimal digits (coord init writes it)",
        "The hash of the first administrator's token. A new one lets an administrator in again "
        "after a lock-out.",
    )
    jwt_issuer: str = _setting(
        "",
        "the text that tokens have as iss; a URL (https://...) for OpenID Connect",
        "Who issues the JWTs that are accepted. Empty: none are.",
    )
    jwt_audience: str = _setting(
        "", "a text", "What JWTs must have as `aud`; empty: the `cluster_id`."
    )
    jwt_keys: Path | None = _setting(
        None,
        "a file with public keys: PEM, or a JSON Web Key Set",
        "The keys that sign JWTs; empty: those that the issuer publishes (OpenID Connect).",
    )
    jwt_algorithms: Annotated[tuple[JwtAlgorithm, ...], NoDecode] = _setting(
        ("ES256", "RS256", "EdDSA"),
        "any of ES256, ES384, ES512, RS256, RS384, RS512, PS256, PS384, PS512, EdDSA; ',' between "
        "them",
        "The algorithms with which JWTs may be signed.",
    )
    jwt_user_claim: str = _setting(
        "sub", "the name of a claim", "The claim of a JWT that names the user of the cluster."
    )

    reflection: bool = _setting(
        False,
        "true or false",
        "Describe the API to everybody who asks (gRPC reflection). Without TLS, nodes always do.",
    )
    max_calls_per_second: int = _count(
        0, 0, 1_000_000, "How many calls a second one user may make at this node; 0: no bound."
    )

    log_level: Literal["debug", "info", "warning", "error"] = _setting(
        "info", "debug, info, warning or error", "The least important lines that are logged."
    )
    log_format: Literal["console", "json"] = _setting(
        "console", "console or json", "How a line of the log looks."
    )

    election_timeout_ms: int = _milliseconds(
        600,
        60,
        60_000,
        "How long a follower hears nothing before it stands for election; at most 1.7 times that.",
    )
    heartbeat_interval_ms: int = _milliseconds(
        50,
        10,
        10_000,
        "How often a busy leader is heard at least; less than a third of `election_timeout_ms`.",
    )
    idle_heartbeat_interval_ms: int = _milliseconds(
        0,
        0,
        20_000,
        "The same while nothing is written; 0: a quarter of `election_timeout_ms`. Stale reads "
        "then report ages of up to three such intervals.",
    )
    leader_lease_ms: int = _milliseconds(
        0,
        0,
        1_000,
        "How long a leader may answer reads without asking its followers; 0: never. At most "
        "`election_timeout_ms`. It trusts clocks to differ in rate by 20 % at most, and a failover "
        "takes so much longer.",
    )
    leader_wait_ms: int = _milliseconds(
        2_000, 0, 60_000, "How long a call waits for a leader before it is refused."
    )
    hold_back_ms: int = _milliseconds(
        250, 0, 5_000, "How long keep-alives and renewals wait to share a log entry."
    )
    shutdown_grace_ms: int = _milliseconds(
        5_000, 0, 600_000, "How long running calls have to end when the node stops."
    )
    transfer_timeout_ms: int = _milliseconds(
        3_000, 1, 60_000, "How long a transfer of leadership may take."
    )
    state_check_interval_ms: int = _milliseconds(
        10_000, 0, 86_400_000, "How often nodes compare the digests of their states; 0: never."
    )

    max_message_bytes: int = _count(
        8 * 1024 * 1024, 64 * 1024, 32 * 1024 * 1024, "The largest request of a client."
    )
    max_waiting_requests: int = _count(
        20_000, 1, 1_000_000, "How many requests wait to be proposed; more are refused (BUSY)."
    )
    max_waiting_bytes: int = _count(
        256 * 1024 * 1024, 1024 * 1024, 1 << 36, "How many bytes of requests wait to be proposed."
    )
    max_entry_requests: int = _count(4_096, 1, 100_000, "How many requests share a log entry.")
    max_entry_bytes: int = _count(
        4 * 1024 * 1024,
        64 * 1024,
        32 * 1024 * 1024,
        "How large a log entry of several requests is.",
    )
    pipeline: int = _count(3, 1, 64, "How many log entries are under way at the same time.")
    segment_bytes: int = _count(
        64 * 1024 * 1024, 64 * 1024, 1 << 32, "How large a file of the log gets."
    )
    journal_reserve_bytes: int = _count(
        256 * 1024,
        0,
        1 << 30,
        "How much room the log reserves ahead, so that a sync need not write a new file size.",
    )
    snapshot_entries: int = _count(
        100_000, 100, 100_000_000, "A snapshot is due after so many log entries."
    )
    keep_entries: int = _count(
        10_000,
        1,
        10_000_000,
        "How many log entries are kept behind a snapshot, for followers that are behind.",
    )
    snapshot_bytes: int = _count(
        256 * 1024 * 1024, 64 * 1024, 1 << 40, "A snapshot is due after so many bytes of log."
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
        return (init_settings, env_settings, from_file)

    @field_validator("node_id", "cluster_id")
    @classmethod
    def _names(cls, value: str) -> str:
        return checked_name(value)

    @field_validator("listen", "advertise", "peer_listen", "peer_advertise")
    @classmethod
    def _addresses(cls, value: str) -> str:
        return checked_address(value)

    @field_validator("admin_token_hash")
    @classmethod
    def _hashes(cls, value: str) -> str:
        if not re.fullmatch(r"[0-9a-fA-F]{64}", value):
            raise ValueError("not a hash")
        return value.lower()

    @field_validator("jwt_algorithms", mode="before")
    @classmethod
    def _split_algorithms(cls, value: Any) -> Any:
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
            raise ValueError("data_dir: is missing; allowed: a directory of this node's own")
        if self.in_memory and len(self.members) > 1:
            raise ValueError("in_memory: is for one node; allowed: false with several members")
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
                    f"members: {', '.join(twice)} is there more than once; allowed: every id and "
                    "every address once"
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
                raise ValueError("insecure: is for nodes without TLS; allowed: false with tls_dir")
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
                    f"{name}: found {address!r}, which other machines reach, but this node has no "
                    "TLS; allowed: tls_dir ('coord init' makes the certificates), or a loopback "
                    "address such as 127.0.0.1, or insecure = true (--insecure) if everybody who "
                    "reaches it may do everything"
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
        raise ConfigError([f"{path}: is not TOML: {error}"]) from None
    _refuse_unknown(values, f"{path}: ")
    for name in _BESIDE_THE_FILE & values.keys():
        if isinstance(values[name], str):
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
