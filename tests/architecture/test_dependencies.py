"""pyproject.toml declares exactly what the installed packages import, with usable floors."""

from __future__ import annotations

import re
import sys
import tomllib

import pytest
from packaging.requirements import Requirement

from tests.architecture.test_import_arrows import ROOT, imports, module_name, modules_in

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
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
    "yaml": "pyyaml",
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


@pytest.mark.slow
def test_the_dependencies_are_what_is_imported() -> None:
    imported = {
        distribution_of(name)
        for path in modules_in(*SHIPPED)
        for name in imports(path)
        if name.split(".")[0] not in {*sys.stdlib_module_names, *SHIPPED}
        and not may_import(module_name(path), distribution_of(name))
    }
    assert imported == set(DECLARED)


def test_generated_code_leaves_the_versions_to_the_ranges() -> None:
    for path in (ROOT / "coord/pb").glob("*_pb2*.py"):
        text = path.read_text(encoding="utf-8")
        assert not re.search("ValidateProtobufRuntimeVersion|GRPC_GENERATED_VERSION", text), path


def test_the_ranges_admit_what_langgraphs_development_server_needs() -> None:
    for name, version in (
        ("grpcio", "1.85.5"),
        ("grpcio-health-checking", "1.81.2"),
        ("protobuf", "6.33.6"),
        ("structlog", "25.5.0"),
    ):
        assert version in DECLARED[name].specifier, name
