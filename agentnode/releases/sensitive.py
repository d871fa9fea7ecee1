"""The files that probably hold a secret, and the folders that hold more than one project."""

from __future__ import annotations

import os
import re
import stat
import tempfile
from pathlib import Path
from typing import Final

from coord.common.textfiles import encoding_of

_PERSONAL_FOLDERS: Final = ("Desktop", "Documents", "Downloads")
_SECRET_NAME: Final = re.compile(
    r"(.*\.)?env(rc)?(?<!^env)|\.env[-_.].*|\.(npmrc|pypirc|pgpass|ssh|aws|kube|docker|gnupg)"
    r"|[._]netrc|\.(azure|boto|s3cfg|my\.cnf|terraformrc|.*_history)|cookies\.txt"
    r"|.*\.(key|token|p12|pfx|jks|keystore|ppk|kdbx|(env|tfstate|tfvars)(~|\.bak|\.backup|\.old)?)"
    r"|((api|access|auth|db|private|secret)[-_]?|.*[-_]api[-_]?)?(key|token|password)(\.txt)?"
    r"|client_secret.*\.json|\.htpasswd|\.dev\.vars|kubeconfig"
    r"|\.\..*"  # Kubernetes keeps the files of a mounted Secret in such a folder
    r"|(?!.*\.(py|sh|js|ts|sql)$)(.*[-_.])?"
    r"((secret|credential)s?(\..*)?|((api|access)?key|token)s?\.\w+|passwords\.(txt|csv|json))",
    re.IGNORECASE,
)
# A prompt may have such a name too, as in reset_password.txt.
_AMBIGUOUS_NAME: Final = re.compile(r".*[-_](key|token|password)(\.txt)?", re.IGNORECASE)
_PRIVATE_KEY: Final = re.compile(r"-----BEGIN [A-Z ]*PRIVATE KEY( BLOCK)?-----(\s|\\[rn])")
# Placeholders and the names of variables rarely have both letters and digits at this length.
_RANDOM: Final = r"(?=[\w+/-]{0,40}\d)(?=[\w+/-]{0,40}[A-Za-z])[\w+/-]{24}"
# Each begins with constant text, which `re` finds much faster than a set of alternatives.
_CREDENTIALS: Final = (
    rf"sk(?<![\w-]sk)(-|_live_){_RANDOM}",  # OpenAI, Anthropic, Stripe
    rf"g(?<!\wg)(h[opsu]_|ithub_pat_|lpat-){_RANDOM}",
    rf"xox[abp]-{_RANDOM}",  # Slack
    r"AKIA(?<!\wAKIA)[A-Z2-7]{16}(?<!EXAMPLE)\b",  # AWS
    r"AIza(?<!\wAIza)[\w-]{35}(?![\w+/-])",  # Google
    r"coord(-join)?\.[\w-]*\.[\w-]{43}(?![\w-])",  # see `coord.security.tokens`
    r"://[\w.%-]{1,64}:(?=[^\s@/]{0,64}\d)[\w.%+!-]{12,128}@",  # a password in a URL
)
_ASSIGNED: Final = re.compile(rf"[\"']?[ \t]*[:=][ \t]*[\"']?{_RANDOM}(?![\w+/-]*[.(\[])", re.ASCII)
_SETTING: Final = re.compile(r"(api|access|release|secret)[-_]?key|secret|token|password")


def has_secret_name(path: Path) -> bool:
    return bool(_SECRET_NAME.fullmatch(path.name))


def secret_in(path: Path) -> str:
    """Return the kind of secret that a file seems to contain, or ""."""
    data = path.read_bytes()
    text = data.decode(encoding_of(data), "replace")
    if _PRIVATE_KEY.search(text):
        return "private key"
    if _AMBIGUOUS_NAME.fullmatch(path.name) and len(text.split(maxsplit=1)) < 2:
        return "its name suggests a secret"
    if any(re.search(one, text, re.ASCII) for one in _CREDENTIALS):
        return "it seems to contain a credential"
    text = text.lower()
    if any(_ASSIGNED.match(text, one.end()) for one in _SETTING.finditer(text)):
        return "it seems to contain a credential"
    return ""


def is_shared(folder: Path) -> bool:
    """Return whether a folder has files that belong to no project, as the home directory and the
    temporary directory do."""
    home = Path(os.path.expanduser("~")).resolve()  # Path.home raises if there is none
    return (
        home.is_relative_to(folder)
        or (folder.parent == home and folder.name in _PERSONAL_FOLDERS)
        or bool(folder.stat().st_mode & stat.S_ISVTX)  # as on /tmp and /var/tmp
        or folder == Path(tempfile.gettempdir()).resolve()
    )
