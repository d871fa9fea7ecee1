"""The SDK and worker runtime for tasks and workflows. Workers claim tasks, renew their leases, run
handlers and commit each result once."""

from typing import TYPE_CHECKING

# This comes first: the way in which gRPC waits for the network has to be chosen before the import.
import agentnode.command  # noqa: F401

if TYPE_CHECKING:
    from agentnode.exports import *  # noqa: F403
else:

    def _load() -> None:
        """Import all public names together, so that no later use stalls an event loop."""
        from coord.common.terminal.imports import collector_paused
        from coord.embedded.spawning import preload_for_script

        if "__all__" in globals():
            return
        starts_store = preload_for_script()
        with collector_paused():
            import agentnode.exports as public

            if not starts_store:  # see `agentnode.base.logs`
                import coord.common.escapes.logs  # noqa: F401
        for name in (*public.__all__, "__all__"):
            globals().setdefault(name, getattr(public, name))

    def __getattr__(name: str) -> object:
        """Load the SDK on first use. Helper processes import this package without needing it."""
        if name == "__all__" or not name.startswith("_"):
            _load()
        if name not in globals():
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return globals()[name]

    def __dir__() -> list[str]:
        _load()
        return sorted(globals())


del TYPE_CHECKING
