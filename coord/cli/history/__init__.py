"""Commands that read the run history."""
