"""The program of `test_upgrade_adapters.py`. It uses only what the last release offers."""

from tests.compat.in_flight_names import name_stored_data

name_stored_data()
