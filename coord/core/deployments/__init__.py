"""Deployments: how operators route and move runs between versions of an application."""
