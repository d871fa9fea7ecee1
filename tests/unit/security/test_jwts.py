"""JWTs: whom they name, and what is refused."""

from __future__ import annotations

import json
import threading
import time
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any, get_args

import jwt
import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from coord.node.config import JwtAlgorithm
from coord.security.jwts import JwtChecker, JwtError, JwtRules
from tests.support.jwts import sign

ISSUER = "https://id.example"
KEY, OTHER = ec.generate_private_key(ec.SECP256R1()), ec.generate_private_key(ec.SECP256R1())


def public_pem(key: Any) -> bytes:
    return key.public_key().public_bytes(
        serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
    )


class Clock:
    now = 0.0

    def __call__(self) -> float:
        return self.now


def signed(key: Any = KEY, algorithm: str = "ES256", kid: str = "", **changes: Any) -> str:
    claims = {"iss": ISSUER, "aud": "coord", "sub": "ann", "exp": int(time.time()) + 300}
    claims = {name: value for name, value in (claims | changes).items() if value is not None}
    return sign(claims, key, algorithm, kid)


@pytest.fixture
def checker(tmp_path: Path) -> JwtChecker:
    file = tmp_path / "keys.pem"
    file.write_bytes(public_pem(KEY))
    found = JwtChecker(JwtRules(ISSUER, "coord", keys=file), Clock())
    assert found.is_due(signed())
    found.load()
    return found


def test_a_token_names_its_user(checker: JwtChecker) -> None:
    user = checker.check(signed())
    assert user.name == "ann"
    assert 300 <= user.expires_unix_s - time.time() <= 361


@pytest.mark.parametrize("mark", [False, "false", "False"])
def test_an_unverified_address_names_no_user(checker: JwtChecker, mark: object) -> None:
    address = "ann@example.com"
    with pytest.raises(JwtError, match="has not verified the user's email"):
        checker.check(signed(sub=address, email=address, email_verified=mark))
    assert checker.check(signed(email=address, email_verified=mark)).name == "ann"
    for accepted in True, "true", None:
        token = signed(sub=address, email=address, email_verified=accepted)
        assert checker.check(token).name == address


def test_every_algorithm_finds_its_key_among_keys_of_other_types(tmp_path: Path) -> None:
    rsa_key, algorithms = rsa.generate_private_key(65537, 2048), get_args(JwtAlgorithm)
    others = {
        "ES256": KEY,
        "ES384": ec.generate_private_key(ec.SECP384R1()),
        "ES512": ec.generate_private_key(ec.SECP521R1()),
        "EdDSA": ed25519.Ed25519PrivateKey.generate(),
    }
    file = tmp_path / "keys.pem"
    file.write_bytes(b"".join(map(public_pem, [*others.values(), rsa_key])))
    checker = JwtChecker(JwtRules(ISSUER, "coord", algorithms, keys=file), Clock())
    checker.load()
    for algorithm in algorithms:
        assert checker.check(signed(others.get(algorithm, rsa_key), algorithm)).name == "ann"
    with pytest.raises(JwtError, match="not signed by a known key"):
        checker.check(signed(OTHER))


@pytest.mark.parametrize(
    ("make", "why"),
    [
        (lambda: signed(OTHER), "it is not signed by a known key"),
        (lambda: signed(exp=int(time.time()) - 120), "expired"),
        (lambda: signed(nbf=int(time.time()) + 600), "not yet valid"),
        (lambda: signed(aud="another"), "Audience"),
        (lambda: signed(aud=None), "aud"),
        (lambda: signed(exp=None), "exp"),
        (lambda: signed(iss="https://evil.example"), "issuer"),
        (lambda: signed(sub=None), "sub"),
        (
            lambda: signed("a secret of everybody: the public key", "HS256"),
            "an unsupported algorithm",
        ),
        (lambda: signed(None, "none"), "an unsupported algorithm"),
        (lambda: "eyJ.eyJ.x", "neither a token of this cluster nor a JWT"),
        (lambda: "x" * 10_000, "characters"),
    ],
)
def test_other_tokens_are_refused(checker: JwtChecker, make: Callable[[], str], why: str) -> None:
    text = make()
    with pytest.raises(JwtError, match=why) as refused:
        checker.check(text)
    assert text not in str(refused.value)


def test_a_missing_file_of_keys_is_named(tmp_path: Path) -> None:
    checker = JwtChecker(JwtRules(ISSUER, "coord", keys=tmp_path / "none"), Clock())
    with pytest.raises(JwtError, match=r"cannot read the JWT keys from .*none"):
        checker.load()


@pytest.fixture
def issuer() -> Iterator[tuple[str, dict[str, Any], list[str]]]:
    """The address of an issuer, its keys, and what it was asked for."""
    keys: dict[str, Any] = {}
    asked: list[str] = []

    class Answers(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            asked.append(self.path)
            known = {"jwks_uri": f"http://127.0.0.1:{server.server_port}/keys"}
            body = json.dumps(known if "well-known" in self.path else keys).encode()
            self.send_response(403 if "Python" in self.headers["user-agent"] else 200)  # a firewall
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: Any) -> None:
            pass

    server = HTTPServer(("127.0.0.1", 0), Answers)
    serving = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
    serving.start()
    try:
        yield f"http://127.0.0.1:{server.server_port}", keys, asked
    finally:
        server.shutdown()
        serving.join()
        server.server_close()


def jwk(key: ec.EllipticCurvePrivateKey, kid: str) -> dict[str, Any]:
    shown = jwt.algorithms.ECAlgorithm.to_jwk(key.public_key(), as_dict=True)
    return {**shown, "kid": kid, "use": "sig", "alg": "ES256"}


def test_keys_of_an_issuer_are_loaded_again_when_they_change(
    issuer: tuple[str, dict[str, Any], list[str]],
) -> None:
    address, keys, asked = issuer
    clock = Clock()
    checker = JwtChecker(JwtRules(address, "coord"), clock)
    keys["keys"] = [jwk(KEY, "old")]
    checker.load()
    old, new = signed(kid="old", iss=address), signed(OTHER, kid="new", iss=address)
    assert checker.check(old).name == "ann"
    keys["keys"].append(jwk(OTHER, "new"))
    assert not checker.is_due(new), "there is a pause between two attempts"
    clock.now += 31
    assert not checker.is_due(old)
    assert checker.is_due(new)
    checker.load()
    assert checker.check(new).name == "ann"
    assert asked == ["/.well-known/openid-configuration", "/keys"] * 2
    assert checker.is_fresh
    clock.now += 601
    assert not checker.is_fresh
    assert checker.is_due(old)


def test_an_issuer_without_tls_is_not_asked() -> None:
    with pytest.raises(JwtError, match="must begin with https"):
        JwtChecker(JwtRules("http://id.example", "coord"), Clock()).load()
