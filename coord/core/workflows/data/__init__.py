"""The data that flows between workflow nodes: results, facts, inputs and computed options."""
