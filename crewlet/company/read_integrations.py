"""Reads and validates the `integrations` block: secrets, URLs and generic webhook rules."""

from __future__ import annotations

import re
from typing import Any, Final, cast
from urllib.parse import urlsplit

from crewlet.company.integrations import (
    SLACK_API,
    GenericIntegration,
    Integration,
    Integrations,
    MattermostIntegration,
    SlackSocketIntegration,
)
from crewlet.company.keys import VENDORS
from crewlet.company.problems import Report
from crewlet.company.reader import SectionValues
from crewlet.company.secret import Secret
from crewlet.sources.generic_rule import PATHS, Algorithm, Rule, Verify
from crewlet.sources.json_path import BadPath, takes_many

_HEADER: Final = re.compile(r"[A-Za-z0-9-]{1,64}")
_SINGLE: Final = ("event", "sender", "conversation", "delivery")


def read_integrations(record: SectionValues, report: Report) -> Integrations:
    """Read `integrations` and add its problems to the report."""
    integrations = record.record("integrations")
    if integrations is None:
        return Integrations()
    found = {vendor: integrations.record(vendor) for vendor in VENDORS}
    connected: dict[str, Any] = {
        vendor: Integration(
            secret=secret, lookup=each.line("lookup"), extra_secrets=each.secret("extra_secrets")
        )
        for vendor, each in found.items()
        if each and (secret := each.secret("secret"))
    }
    if (slack := found["slack"]) and (by_socket := _slack_socket(slack, report)):
        connected["slack"] = by_socket
    return Integrations(
        **connected,
        mattermost=_mattermost(integrations.record("mattermost"), report),
        generic={
            name: each
            for name, rule in integrations.named("generic").items()
            if (each := _generic(rule, report))
        },
    )


def _slack_socket(record: SectionValues, report: Report) -> SlackSocketIntegration | None:
    """Check Slack's keys. Return the integration if it uses Socket Mode."""
    url, token = record.line("url"), record.secret("app_token")
    if url and (fault := url_fault(url, SLACK_API)):
        report.add(*record.at("url"), f"{record.written('url')} {fault}")
    if record.has("url") and not record.has("app_token"):
        report.add(*record.at("url"), "`url` also needs `app_token` for Socket Mode")
    if not record.has("secret") and not record.has("app_token"):
        needed = "one of `secret` (webhooks) and `app_token` (Socket Mode) is needed"
        report.add(record.mark, record.path, needed)
    if token is None:
        return None
    return SlackSocketIntegration(
        secret=record.secret("secret") or Secret(""),
        extra_secrets=record.secret("extra_secrets"),
        app_token=token,
        url=url or SLACK_API,
    )


def _mattermost(record: SectionValues | None, report: Report) -> MattermostIntegration | None:
    if record is None:
        return None
    url = record.line("url")
    if url and (fault := url_fault(url, "https://chat.octo.example")):
        report.add(*record.at("url"), f"{record.written('url')} {fault}")
    if record.has("url") != record.has("access_token"):
        key, other = ("url", "access_token") if record.has("url") else ("access_token", "url")
        report.add(*record.at(key), f"`{key}` also needs `{other}` for the websocket")
    if not record.has("secret") and not record.has("url"):
        report.add(
            record.mark,
            record.path,
            "one of `secret` (outgoing webhooks) and `url` (the websocket) is needed",
        )
    return MattermostIntegration(
        secret=record.secret("secret"), url=url, access_token=record.secret("access_token")
    )


def url_fault(url: str, example: str) -> str:
    """Return the error for a URL, or '' if the URL is valid."""
    try:
        parts = urlsplit(url)
        _ = parts.port
    except ValueError:
        return "is not a valid URL"
    if parts.scheme not in ("http", "https") or not parts.hostname:
        return f"is not a valid URL; write it like {example}"
    if parts.username or parts.query or parts.fragment:
        return "must not contain a user name, a query or a fragment"
    return ""


def _generic(record: SectionValues, report: Report) -> GenericIntegration | None:
    header = record.line("header")
    if header and _HEADER.fullmatch(header) is None:
        report.add(*record.at("header"), f"{record.written('header')} is not a valid header name")
    if record.line("verify") == "token" and record.has("algorithm"):
        report.add(*record.at("algorithm"), "a token has no algorithm; only hmac does")
    paths = {key: _path(record, key, report) for key in PATHS}
    secret = record.secret("secret")
    if secret is None:
        return None
    rule = Rule(
        header=header,
        verify=cast(Verify, record.line("verify") or "hmac"),
        prefix=record.line("prefix"),
        algorithm=cast(Algorithm, record.line("algorithm") or "sha256"),
        **paths,
    )
    return GenericIntegration(
        secret=secret, rule=rule, extra_secrets=record.secret("extra_secrets")
    )


def _path(record: SectionValues, key: str, report: Report) -> str:
    """Return the JSON path under `key`; '' if it is missing or malformed. Report any error."""
    path = record.line(key)
    if not path:
        return ""
    try:
        if takes_many(path) and key in _SINGLE:
            report.add(
                *record.at(key), f"{record.written(key)} selects many values; `{key}` needs one"
            )
    except BadPath as error:
        report.add(*record.at(key), f"{record.written(key)} is not a valid path: {error}")
        return ""
    return path
