"""The replicated part of the run history: its settings and its erasures."""
