"""Signs JWTs as an identity provider does."""

from __future__ import annotations

from typing import Any

import jwt


def sign(claims: dict[str, Any], key: Any, algorithm: str = "ES256", key_id: str = "") -> str:
    if key is not None:
        key = jwt.PyJWK(jwt.get_algorithm_by_name(algorithm).to_jwk(key, as_dict=True), algorithm)
    return jwt.encode(claims, key, algorithm, headers={"kid": key_id} if key_id else None)
