"""Values, interfaces and utilities that all parts of the worker use."""
