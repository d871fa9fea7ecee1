"""docs/reference/configuration.md describes the settings there are."""

from __future__ import annotations

import re

from coord.node.config import ServerConfig
from scripts.lib.gen_config_docs import meaning_of


def test_every_setting_says_what_it_means() -> None:
    for name, field in ServerConfig.model_fields.items():
        meaning = meaning_of(field)
        assert re.fullmatch(r"[A-Z].*[.]", meaning), f"{name}: {meaning!r}"
