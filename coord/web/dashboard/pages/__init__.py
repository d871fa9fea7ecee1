"""The pages of the dashboard. Each module declares its pages and actions in a `section`."""

from coord.web.dashboard.pages import find, remedies

MODULES = (
    find,
    remedies,
)
SECTIONS = tuple(module.section for module in MODULES)
