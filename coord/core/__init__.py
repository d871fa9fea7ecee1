"""The state machine: pure, deterministic and divided into domains."""
