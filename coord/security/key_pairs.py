"""Loads a certificate chain and its key into OpenSSL, which only accepts paths."""

from __future__ import annotations

import ssl
import tempfile
from pathlib import Path

from coord.common.textfiles import read_pem
from coord.security.private_files import replace_file


def load_key_pair(context: ssl.SSLContext, certificate: Path, key: Path) -> None:
    """Load two PEM files in any encoding that `read_pem` accepts. Raises OSError.

    OpenSSL cannot read UTF-16. Only then is a converted copy written, to a private directory that
    is removed immediately."""
    try:
        context.load_cert_chain(certificate, key)
    except ssl.SSLError:
        with tempfile.TemporaryDirectory() as directory:
            copy = Path(directory, "pair.pem")
            replace_file(copy, read_pem(certificate) + b"\n" + read_pem(key))
            context.load_cert_chain(copy)
