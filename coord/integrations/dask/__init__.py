"""Run an agent's workers on a Dask cluster. Needs the `dask` extra."""

from coord.integrations.frameworks import requires

with requires("dask", {"distributed": "2027.1.0"}):
    from coord.integrations.dask.bundle import DeployError
    from coord.integrations.dask.deployment import Deployment, deploy

__all__ = ["DeployError", "Deployment", "deploy"]
