"""Helpers that several layers share. They import no other layer."""
