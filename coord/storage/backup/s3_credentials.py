"""Credentials that can be read again without replacing the S3 client that signs with them.

A client takes 12 MB in reference cycles, which a node never frees. So a node cannot open a new one
for every rotation or retry, and boto3 reads static keys only once for each client."""

from __future__ import annotations

import os
from typing import Any, Final

from botocore.credentials import Credentials, create_credential_resolver
from botocore.exceptions import NoCredentialsError

# The files that can hold static keys: the variable that names each, and its default.
_FILES: Final = {
    "AWS_SHARED_CREDENTIALS_FILE": "~/.aws/credentials",
    "AWS_CONFIG_FILE": "~/.aws/config",
}


class CurrentCredentials(Credentials):  # type: ignore[misc]
    """Searches boto3's usual sources when the first request is signed, after `expire`, and when one
    of the files has changed. Temporary credentials also renew themselves, as usual."""

    def __init__(self, session: Any) -> None:
        """Become the credentials of the clients that this botocore session creates."""
        super().__init__("", "", method="coord")
        self._session = session
        self._found: tuple[list[object], Any] | None = None  # with the versions of the files
        session.register_component("credential_provider", self)

    def load_credentials(self) -> CurrentCredentials:
        """Answer the session, as its credential provider."""
        return self

    def get_frozen_credentials(self) -> Any:
        """Return the keys for one request. Blocks, and raises BotoCoreError."""
        versions = [_version(os.environ.get(*one)) for one in _FILES.items()]
        found = self._found
        if found is None or found[0] != versions:
            region = self._session.get_config_variable("region")  # of STS, if a role is assumed
            resolver = create_credential_resolver(self._session, region_name=region)
            if (credentials := resolver.load_credentials()) is None:
                raise NoCredentialsError
            found = self._found = versions, credentials
        return found[1].get_frozen_credentials()

    def expire(self) -> None:
        """Have the next request search again. Any thread may call this."""
        self._found = None


def _version(path: str) -> object:
    """Return a value that changes when a file is written or replaced."""
    try:
        stat = os.stat(os.path.expanduser(os.path.expandvars(path)))
    except OSError:
        return None
    return stat.st_ino, stat.st_mtime_ns, stat.st_size
