"""The cost totals: hourly sums of model calls and budget charges, which outlast the run history."""
