"""Gives git a workspace's token, in a form that reaches the shell of every agent program."""

from base64 import b64encode
from collections.abc import Iterable
from typing import Final
from urllib.parse import unquote, urlsplit

from crewlet.common import redaction

_USER: Final = "x-access-token"
_HELPER: Final = (
    '!f() { test "$1" = get && printf "username=%s\\npassword=%s\\n"'
    ' "$CREWLET_GIT_USER" "$CREWLET_GIT_TOKEN"; }; f'
)


def credentials(url: str, token: str) -> dict[str, str]:
    """Return the variables that make git send the token to the repository's host, and no other.

    The token goes into a header, and the settings into one variable: Codex drops variables with
    KEY or TOKEN in their names, and Gemini CLI removes credential helpers.
    """
    if not token or not url.startswith(("https://", "http://")):
        return {}
    parts = urlsplit(url)
    site = f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}"
    user = unquote(parts.username or _USER)
    header = f"Authorization: {authorization(url, token, user)}"
    lfs = f"{site}{parts.path.rstrip('/').removesuffix('.git')}.git/info/lfs/objects"
    settings = (
        (f"http.{site}.extraHeader", header),
        # A transfer of git-lfs gets its own header from the server, which may refuse two.
        (f"http.{lfs}.extraHeader", ""),
        (f"http.{lfs}/batch.extraHeader", header),
        (f"credential.{site}.helper", ""),  # drops the user's helpers, which would store the token
        (f"credential.{site}.helper", _HELPER),
    )
    return {"CREWLET_GIT_USER": user, "CREWLET_GIT_TOKEN": token, **git_settings(settings)}


def authorization(url: str, token: str, user: str = _USER) -> str:
    """Return the value of the header `Authorization`, and register it as a secret."""
    encoded = b64encode(f"{user}:{token}".encode()).decode()
    redaction.register_renewed(f"git {url}", [encoded])
    return f"Basic {encoded}"


def with_token_advice(text: str, token: str) -> str:
    """Add advice to an error if the token is one of GitHub's fine-grained ones.

    Such a token reaches only the repositories of its own account or organisation.
    """
    if not text or not token.startswith("github_pat_"):
        return text
    return f"{text}; an account that was only invited there needs a classic token with `repo`"


def git_settings(settings: Iterable[tuple[str, str]]) -> dict[str, str]:
    """Return the environment variable that gives git these settings, as `git -c` does."""
    return {"GIT_CONFIG_PARAMETERS": " ".join(f"{_quoted(k)}={_quoted(v)}" for k, v in settings)}


def _quoted(text: str) -> str:
    return "'" + text.replace("'", "'\\''") + "'"
