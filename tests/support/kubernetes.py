"""Renders the Helm chart."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from ruamel.yaml import YAML

from tests.support.containers import DEPLOY, output_of, tool

CHART = DEPLOY / "helm/coord"
NODES = ("coord-0", "coord-1", "coord-2")
Manifest = dict[str, Any]


def helm(*arguments: str | Path) -> str:
    """Run Helm, without access to any Kubernetes cluster."""
    return output_of(tool("helm"), *arguments, env={**os.environ, "KUBECONFIG": os.devnull})


def render(*options: str) -> list[Manifest]:
    text = helm("template", "coord", CHART, "--namespace", "default", *options)
    return [one for one in YAML(typ="safe").load_all(text) if one]


def only(manifests: Sequence[Manifest], kind: str) -> Manifest:
    (found,) = [one for one in manifests if one["kind"] == kind]
    return found
