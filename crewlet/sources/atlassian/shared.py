"""Code shared by Jira and Confluence: verifying a delivery and reading a user's names."""

from collections.abc import Mapping

from crewlet.sources import fields
from crewlet.sources.body import URL_PROOF, header
from crewlet.sources.signatures import is_token, signed


def verified(headers: Mapping[str, str], body: bytes, secret: bytes) -> bool:
    """Check X-Hub-Signature or, if that header is absent, the `token` in the URL.

    Older servers, Connect and Forge do not sign the body. A valid token does not excuse a wrong
    signature. The JWT of Connect and Forge is ignored because it does not cover the body.
    """
    stated = header(headers, "X-Hub-Signature")
    if stated:
        return signed(stated, body, secret)
    return is_token(header(headers, URL_PROOF), secret)


def person(payload: object, *path: str) -> tuple[str, ...]:
    """Return all names of a user, account id first. Self-hosted servers have no account ids."""
    keys = ("accountId", "name", "key")
    return tuple(name for key in keys if (name := fields.name(payload, *path, key)))
