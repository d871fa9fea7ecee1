"""The feature level and the settings of the whole cluster."""
