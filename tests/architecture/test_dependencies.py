"""pyproject.toml declares exactly what the installed packages import, with usable floors."""

from __future__ import annotations

import re
import sys
import tomllib

import pytest
from packaging.requirements import Requirement
from packaging.version import Version

from tests.architecture.test_import_arrows import ROOT, imports, module_name, modules_in

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
NEWER_STDLIB = {"annotationlib"}  # from Python 3.14
DECLARED = {one.name: one for one in map(Requirement, PROJECT["dependencies"])}
SHIPPED = ("coord", "agentnode", "chaos")
# Distributions whose name is not that of the imported package.
DISTRIBUTIONS = {
    "google.protobuf": "protobuf",
    "google.rpc": "googleapis-common-protos",
    "grpc": "grpcio",
    "grpc_health": "grpcio-health-checking",
    "grpc_reflection": "grpcio-reflection",
    "jwt": "pyjwt",
    "re2": "google-re2",
    "ruamel": "ruamel.yaml",
}
# Optional distributions, and the only modules or packages that may import them.
OPTIONAL = {
    "a2a": {"coord.integrations.a2a"},
    "agents": {
        "coord.integrations.openai_agents",
        "coord.integrations.chat.frameworks.openai_agents",
    },
    "anyio": {"coord.integrations.pydantic_ai.threads", "coord.testing.virtual_time"},
    "authlib": {"coord.web.oidc"},
    "boto3": {"coord.storage.backup.s3"},
    "botocore": {"coord.storage.backup.s3", "coord.storage.backup.s3_credentials"},
    "distributed": {"coord.integrations.dask"},
    "httpx2": {"coord.web.oidc"},
    "joserfc": {"coord.web.oidc"},
    "langchain-core": {
        "coord.integrations.langgraph",
        "coord.integrations.chat.frameworks.langgraph",
        "coord.integrations.chat.frameworks.thread",
    },
    "langgraph": {
        "coord.integrations.langgraph",
        "coord.integrations.chat.frameworks.langgraph",
        "coord.integrations.chat.frameworks.thread",
    },
    "mcp": {"coord.integrations.mcp"},
    "ormsgpack": {"coord.integrations.langgraph"},
    "openai": {"coord.integrations.openai_agents"},
    "opentelemetry": {"coord.common.tracing.export", "coord.common.tracing.spans"},
    "pydantic-ai": {
        "coord.integrations.pydantic_ai",
        "coord.integrations.chat.frameworks.pydantic_ai",
    },
    "pytest": {"coord.pytest_plugin", "chaos.testing"},
    "pytest-asyncio": {"coord.pytest_plugin"},
    "resvg-py": {"chaos.report.png"},
    "sqlalchemy": {"coord.integrations.sql"},
    "time-machine": {"coord.testing.exploring.dates"},
}


def distribution_of(name: str) -> str:
    parts = name.split(".")
    top = ".".join(parts[: 2 if parts[0] == "google" else 1])
    return DISTRIBUTIONS.get(top, top.replace("_", "-"))


def may_import(module: str, distribution: str) -> bool:
    return any(f"{module}.".startswith(f"{one}.") for one in OPTIONAL.get(distribution, ()))


def floor_of(name: str) -> Version:
    (floor,) = (one.version for one in DECLARED[name].specifier if one.operator in {">=", "=="})
    return Version(floor)


@pytest.mark.slow
def test_the_dependencies_are_what_is_imported() -> None:
    imported = {
        distribution_of(name)
        for path in modules_in(*SHIPPED)
        for name in imports(path)
        if name.split(".")[0] not in {*sys.stdlib_module_names, *NEWER_STDLIB, *SHIPPED}
        and not may_import(module_name(path), distribution_of(name))
    }
    assert imported == set(DECLARED)


def test_generated_code_accepts_the_lowest_versions() -> None:
    for name, pattern, version in (
        ("grpcio", "*_pb2_grpc.py", r"GRPC_GENERATED_VERSION = '(.+)'"),
        ("protobuf", "*_pb2.py", r"# Protobuf Python Version: (.+)"),
    ):
        texts = [path.read_text(encoding="utf-8") for path in (ROOT / "coord/pb").glob(pattern)]
        (needed,) = {found for text in texts for found in re.findall(version, text)}
        assert Version(needed) <= floor_of(name)
        assert not any("ValidateProtobufRuntimeVersion" in text for text in texts)  # it warns


def test_the_ranges_admit_what_agent_frameworks_pin() -> None:
    assert "5.29.3" in DECLARED["protobuf"].specifier  # autogen-core
    assert "1.81.1" in DECLARED["grpcio"].specifier  # langgraph-cli[inmem]


def test_the_ranges_exclude_releases_with_known_defects() -> None:
    assert "2.10.0" not in DECLARED["pyjwt"].specifier
    assert "0.17.0" not in DECLARED["typer"].specifier
