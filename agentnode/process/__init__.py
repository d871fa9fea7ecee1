"""The worker process: startup, signals, supervision and reloading."""
