"""The pytest plugins that decide which tests run, and where."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
