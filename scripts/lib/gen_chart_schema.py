"""Write the node settings into the Helm chart's schema: python -m scripts.lib.gen_chart_schema"""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

from coord.node.config import ServerConfig

PATH = Path(__file__).parents[2] / "deploy/helm/coord/values.schema.json"


def _rule(field: dict[str, Any]) -> dict[str, Any]:
    """Nodes also accept numbers, booleans and lists as strings, which `--set-string` produces."""
    rule: dict[str, Any] = {
        key: field[key] for key in ("enum", "minimum", "maximum") if key in field
    }
    match field.get("type"):
        case "integer":
            return {"type": ["integer", "string"], "pattern": "^[0-9][0-9_]*$", **rule}
        case "boolean":
            words = "(?i)^(true|false|yes|no|on|off|[tfyn01])$"
            kinds = ["boolean", "integer", "string"]
            return {"type": kinds, "pattern": words, "minimum": 0, "maximum": 1}
        case "array":
            items = {"items": _rule(field["items"])} if "type" in field["items"] else {}
            return {"type": ["array", "string"], **items}
    return {"type": "string", **rule}


def schema() -> str:
    """Return the schema's text, with the current settings under `config`."""
    fields = ServerConfig.model_json_schema()["properties"]
    rows = ",\n".join(f'        "{name}": {json.dumps(_rule(one))}' for name, one in fields.items())
    settings = r'(?s)("config": \{.*?"properties": \{\n).*?(\n      \})'
    return re.sub(settings, lambda found: found[1] + rows + found[2], PATH.read_text("utf-8"))


if __name__ == "__main__":
    PATH.write_text(schema(), "utf-8")
