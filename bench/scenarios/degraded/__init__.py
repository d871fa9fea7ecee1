"""Scenarios with a node that keeps running, but badly."""
