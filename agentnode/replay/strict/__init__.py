"""The strict replay rules: a replay makes exactly the calls that its run has recorded, or the run
parks before it does anything new. docs/internals/replay.md explains how the modules fit together.
"""
