"""How a model call is counted, priced and recorded. `coord.integrations.usage` is the API."""
