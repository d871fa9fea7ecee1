import pytest


@pytest.fixture
def desk_app(monkeypatch):
    """The desk's web application, which the bank and the customers reach without a socket."""
    import httpx2

    from examples.support import shop, web

    monkeypatch.setenv("SUPPORT_BANK_SECRET", "whsec_only_for_tests")
    app = web.create_app()
    http = httpx2.AsyncClient(transport=httpx2.ASGITransport(app), base_url="http://127.0.0.1")
    monkeypatch.setattr(shop, "site", lambda: http)
    return app
