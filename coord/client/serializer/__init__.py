"""The serializer for arguments, results, step outcomes, signals, items and output.

Importing its modules loads pydantic, which is slow. The client does so only when it needs them."""
