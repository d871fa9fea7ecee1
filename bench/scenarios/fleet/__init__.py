"""Large fleets of workers, and more load than a cluster can serve."""
