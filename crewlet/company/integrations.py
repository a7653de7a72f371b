"""The external systems that send events to a company, and the secrets that verify them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final, TypeAlias

from msgspec import Struct, field

from crewlet.company.secret import Secret
from crewlet.sources.generic_rule import PREFIX, Rule


class Integration(Struct, frozen=True, kw_only=True):
    """The secret that verifies a vendor's webhooks.

    `lookup` optionally names a `module:function` that finds the conversation of a payload that does
    not contain it. `extra_secrets` lists further accepted secrets, separated by commas.
    """

    secret: Secret
    lookup: str = ""
    extra_secrets: Secret | None = None


SLACK_API: Final = "https://slack.com/api"


class SlackSocketIntegration(Integration, frozen=True, kw_only=True):
    """Slack with Socket Mode. `secret` is empty if the company takes no webhooks from Slack."""

    app_token: Secret
    url: str = SLACK_API

    def app_tokens(self) -> list[Secret]:
        """Return the token of each app."""
        return [Secret(token) for token in _listed(self.app_token)]


class MattermostIntegration(Struct, frozen=True, kw_only=True):
    """Mattermost by outgoing webhook, by websocket, or both.

    `secret` holds the webhook tokens, separated by commas. `url` and `access_token` are given
    together and enable the websocket; `access_token` may list several accounts in the same way.
    """

    secret: Secret | None = None
    url: str = ""
    access_token: Secret | None = None

    def access_tokens(self) -> list[Secret]:
        """Return the token of each listening account."""
        return [Secret(token) for token in _listed(self.access_token)]


class GenericIntegration(Struct, frozen=True, kw_only=True):
    """A custom webhook sender: its secret, and the rule that parses its payloads."""

    secret: Secret
    rule: Rule
    extra_secrets: Secret | None = None


Connection: TypeAlias = Integration | MattermostIntegration | GenericIntegration


class Integrations(Struct, frozen=True, kw_only=True):
    """The configured external systems. A vendor that is not configured is None."""

    github: Integration | None = None
    gitlab: Integration | None = None
    jira: Integration | None = None
    confluence: Integration | None = None
    plane: Integration | None = None
    slack: Integration | None = None
    mattermost: MattermostIntegration | None = None
    generic: Mapping[str, GenericIntegration] = field(default_factory=dict)

    def of(self, vendor: str) -> Connection | None:
        """Return a vendor's integration, or None. `vendor` may be any text from a URL path."""
        if vendor.startswith(PREFIX):
            return self.generic.get(vendor.removeprefix(PREFIX))
        if vendor == "generic" or vendor not in self.__struct_fields__:
            return None
        found: Connection | None = getattr(self, vendor)
        return found

    def lookups(self) -> dict[str, str]:
        """Return the conversation lookups as `module:function`, by vendor."""
        known = {vendor: self.of(vendor) for vendor in self.__struct_fields__}
        return {
            vendor: each.lookup
            for vendor, each in known.items()
            if isinstance(each, Integration) and each.lookup
        }

    def extra_secrets(self, vendor: str) -> list[str]:
        """Return the secrets that verify a vendor's webhooks beside its `secret`."""
        found = self.of(vendor)
        if found is None or isinstance(found, MattermostIntegration):
            return []
        return _listed(found.extra_secrets)

    def secrets(self) -> list[str]:
        """Return all secrets, so that they can be withheld from handlers.

        Each entry of a list is also returned alone, because the file may join several variables.
        """
        found = [secret.reveal() for secret in self._secrets()]
        for vendor in (*self.__struct_fields__, *(PREFIX + name for name in self.generic)):
            found += self.extra_secrets(vendor)
        if self.slack is not None:
            found += _listed(self.slack.secret)
        if isinstance(self.slack, SlackSocketIntegration):
            found += (self.slack.app_token.reveal(), *_listed(self.slack.app_token))
        if self.mattermost is not None:
            found += _listed(self.mattermost.secret) + _listed(self.mattermost.access_token)
        return list(dict.fromkeys(filter(None, found)))

    def _secrets(self) -> Iterator[Secret]:
        known = (self.of(vendor) for vendor in self.__struct_fields__)
        for each in (*known, *self.generic.values()):
            if each is not None and each.secret is not None:
                yield each.secret
            if isinstance(each, MattermostIntegration) and each.access_token is not None:
                yield each.access_token
            if isinstance(each, Integration | GenericIntegration) and each.extra_secrets:
                yield each.extra_secrets


def _listed(secrets: Secret | None) -> list[str]:
    """Return the distinct entries of a comma-separated list of secrets."""
    parts = secrets.reveal().split(",") if secrets else ()
    return list(dict.fromkeys(filter(None, (part.strip() for part in parts))))
