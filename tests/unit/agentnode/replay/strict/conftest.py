from tests.support.strict import app

__all__ = ["app"]
