import socket

import pytest


@pytest.fixture
def empty_books(monkeypatch, tmp_path):
    """The shop's database, and a function that empties it."""
    from examples.support import books

    def reset():
        books.engine().dispose()
        path.unlink(missing_ok=True)

    monkeypatch.setenv("SUPPORT_DATABASE", str(path := tmp_path / "shop.db"))
    books._engine.cache_clear()
    yield reset
    reset()
    books._engine.cache_clear()


@pytest.fixture
def links(monkeypatch):
    """The link in each mail that the desk has sent."""
    from examples.support import mail

    received = []
    with socket.create_server(("127.0.0.1", 0)) as listener, mail.server(listener, received.append):
        monkeypatch.setenv("SUPPORT_SMTP_PORT", str(listener.getsockname()[1]))
        monkeypatch.setenv("SUPPORT_URL", "http://127.0.0.1")
        yield received


@pytest.fixture
def desk_app(monkeypatch, empty_books, links):
    """The desk's web application, which the bank and the customers reach without a socket."""
    import httpx2

    from examples.support import shop, web

    monkeypatch.setenv("SUPPORT_BANK_SECRET", "whsec_only_for_tests")
    app = web.create_app()
    http = httpx2.AsyncClient(transport=httpx2.ASGITransport(app), base_url="http://127.0.0.1")
    monkeypatch.setattr(shop, "site", lambda: http)
    return app
