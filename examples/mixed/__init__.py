"""A Python planner with TypeScript tools: `scripts/example mixed`.

`planner` buys items from the cheapest supplier, with the tools in
clients/typescript/examples/tools.ts. `buyer` submits purchases, and audits them against the
suppliers' own records. With `--chaos`, `chaos run` kills and partitions the workers and the nodes.
"""
