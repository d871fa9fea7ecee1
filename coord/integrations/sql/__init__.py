"""Database transactions that commit exactly once, on SQLAlchemy 2. Needs the `sql` extra."""

from coord.integrations.frameworks import requires

with requires("sql", {"sqlalchemy": "2.1.11"}):
    from coord.integrations.sql.pruning import prune
    from coord.integrations.sql.transactions import transaction

__all__ = ["prune", "transaction"]
