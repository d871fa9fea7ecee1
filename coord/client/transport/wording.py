"""The wording of this project for messages of libraries and protocols.

The key-value service answers with etcd's texts, because clients written for etcd compare them, and
gRPC tells what its own layers see. Neither means much to a user of this client."""

from __future__ import annotations

import re
from typing import Final

_ETCD: Final = {
    "etcdserver: key is not provided": "the key must not be empty",
    "etcdserver: key not found": "key not found",
    "etcdserver: value is provided": "a put that keeps the current value must not specify a value",
    "etcdserver: lease is provided": "a put that keeps the current lease must not specify a lease",
    "etcdserver: requested lease not found": (
        "lease not found: it has expired, was revoked or never existed; grant a new one"
    ),
    "etcdserver: duplicate key given in txn request": "the transaction writes the same key twice",
    "etcdserver: too many operations in txn request": "the transaction has too many operations",
    "etcdserver: invalid sort option": "invalid sort order",
    "etcdserver: request is too large": "the request is too large",
    "etcdserver: mvcc: required revision has been compacted": (
        "the requested revision has been compacted"
    ),
    "etcdserver: mvcc: required revision is a future revision": (
        "the requested revision is in the future"
    ),
}
_ETCD_PREFIX: Final = re.compile(r"^etcdserver: (mvcc: )?")
_TOO_LARGE: Final = re.compile(
    r"(?P<side>SERVER|CLIENT): (?P<way>Received|Sent) message larger than max "
    r"\((?P<size>\d+) vs\.? (?P<most>\d+)\)"
)
_ENDED: Final = (
    *("socket closed", "connection reset", "goaway", "recvmsg", "stream removed", "broken pipe"),
    *("transport closed", "connection closed", "keepalive", "ping timeout", "endpoint closing"),
)
HUNG_UP: Final = "the node closed the connection immediately"
_CONNECTING: Final = (
    ("socket closed", HUNG_UP),
    ("connection refused", "connection refused"),
    ("no route to host", "no route to host"),
    ("network is unreachable", "the network is unreachable"),
    ("dns resolution failed", "the host name cannot be resolved"),
    ("errors resolving", "the host name cannot be resolved"),
    ("timed out", "connection timed out"),
    ("timeout", "connection timed out"),
)
_HANDSHAKES: Final = (
    (
        "wrong_version_number",
        "{node} does not use TLS, so the credentials were not sent: omit them, or secure the node",
    ),
    (
        "certificate has expired",
        # gRPC does not say which one. After a CA rotation, it is the link from the old CA.
        "a certificate in the chain of {node} has expired: if the cluster's CA was replaced, get "
        "new credentials or the new ca.crt; otherwise check this machine's clock, then renew the "
        "node's certificate",
    ),
    (
        "certificate is not yet valid",
        "the certificate of {node} is not valid yet, or this machine's clock is wrong",
    ),
    (
        "certificate_verify_failed",
        "the certificate of {node} was not issued by a CA that these credentials trust: check the "
        "endpoints, or get new credentials",
    ),
    (
        "hostname verification",
        "the certificate of {node} does not match the server_name in these credentials",
    ),
)
_NODE: Final = re.compile(r"ipv[46]:(\S+?):? ")


def own_words(message: str) -> str:
    """Return the message in the words of this client. A message that is not from elsewhere stays as
    it is."""
    if message.startswith("etcdserver: "):
        return _from_etcd(message)
    too_large = _TOO_LARGE.search(message)
    if too_large is not None:
        # The side that received the message names it, so the other side had sent it.
        asked = (too_large["side"] == "SERVER") is (too_large["way"] == "Received")
        what = "request" if asked else "answer"
        advice = "send" if asked else "ask for"
        size, most = too_large["size"], too_large["most"]
        return f"the {what} has {size} bytes, but the limit is {most}: {advice} less at a time"
    if message.lower().startswith(_ENDED):
        return "the connection to the node was lost during the call"
    return message


def not_connected(message: str) -> str:
    """Return why no connection could be made, from what gRPC says about it."""
    lowered = message.lower()
    for sign, words in _CONNECTING:
        if sign in lowered:
            return words
    return "could not connect"


def not_trusted(message: str) -> str:
    """Return why the two sides have not agreed on a secure connection, from what gRPC says about
    it. The text is empty if that was not the problem."""
    lowered = message.lower()
    for sign, words in _HANDSHAKES:
        if sign in lowered:
            found = _NODE.search(message)
            return words.format(node=f"the node at {found[1]}" if found else "the node")
    return ""


def _from_etcd(message: str) -> str:
    for text, words in _ETCD.items():
        if message.startswith(text):
            return words + message.removeprefix(text)
    return _ETCD_PREFIX.sub("", message)
