"""OpenTelemetry spans for the client and the worker."""
