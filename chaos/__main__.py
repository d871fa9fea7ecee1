"""The entry point of `python -m chaos`."""

from coord.common.terminal.imports import without_collections

with without_collections():
    from chaos.cli import main

main()
