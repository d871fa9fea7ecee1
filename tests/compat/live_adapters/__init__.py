"""The program of `test_upgrade_adapters.py`. It uses only what the last release offers."""
