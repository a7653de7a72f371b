"""`integrations`: the external systems that send events, and the secrets that verify them."""

import re
from collections.abc import Mapping
from typing import Any, Final

from msgspec import Struct, field, structs

from crewlet.company.key import Key, Section
from crewlet.company.problems import Report
from crewlet.company.reader import SectionValues
from crewlet.company.scalars import url_fault
from crewlet.company.secret import Secret, secrets_in
from crewlet.company.section import CompanySection, Field
from crewlet.sources.generic.json_path import BadPath, takes_many
from crewlet.sources.generic.rule import PATHS, PREFIX, Rule


class Integration(Struct, frozen=True, kw_only=True):
    """The secret that verifies a vendor's webhooks.

    `lookup` optionally names a `module:function` that finds the conversation of a payload that does
    not contain it. `extra_secrets` lists further accepted secrets, separated by commas.
    """

    secret: Secret
    lookup: str = ""
    extra_secrets: Secret | None = None


POLLED: Final = ("github", "gitea")
POLL_S: Final = 60.0
MAX_POLLED: Final = 20


class PolledIntegration(Integration, frozen=True, kw_only=True):
    """A forge that the node polls for changes in the repositories `poll`.

    With a `secret`, webhooks bring the changes, and polling only finds those that were missed.
    """

    poll: tuple[str, ...]
    token: Secret
    every_s: float = POLL_S


SLACK_API: Final = "https://slack.com/api"


class SlackSocketIntegration(Integration, frozen=True, kw_only=True):
    """Slack with Socket Mode. `secret` is empty if the company takes no webhooks from Slack."""

    app_token: Secret
    url: str = SLACK_API

    def app_tokens(self) -> list[Secret]:
        """Return the token of each app."""
        return [Secret(token) for token in _split_secrets(self.app_token)]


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
        return [Secret(token) for token in _split_secrets(self.access_token)]


class GenericIntegration(Struct, frozen=True, kw_only=True):
    """A custom webhook sender: its secret, and the rule that parses its payloads."""

    secret: Secret
    rule: Rule
    extra_secrets: Secret | None = None


type Connection = Integration | MattermostIntegration | GenericIntegration


class Integrations(Struct, frozen=True, kw_only=True):
    """The configured external systems. A vendor that is not configured is None."""

    github: Integration | None = None
    gitlab: Integration | None = None
    gitea: Integration | None = None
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
        integration: Connection | None = getattr(self, vendor)
        return integration

    def names(self) -> list[str]:
        """Return the names of the configured vendors and generic sources, as `of` takes them."""
        vendors = [vendor for vendor in self.__struct_fields__ if self.of(vendor) is not None]
        return [*vendors, *(f"{PREFIX}{name}" for name in self.generic)]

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
        integration = self.of(vendor)
        if integration is None or isinstance(integration, MattermostIntegration):
            return []
        return _split_secrets(integration.extra_secrets)

    def secrets(self) -> list[str]:
        """Return all secrets, so that they can be withheld from handlers.

        Each entry of a list is also returned alone, because the file may join several variables.
        """
        texts = secrets_in(self)
        for vendor in (*self.__struct_fields__, *(PREFIX + name for name in self.generic)):
            texts += self.extra_secrets(vendor)
        if self.slack is not None:
            texts += _split_secrets(self.slack.secret)
        if isinstance(self.slack, SlackSocketIntegration):
            texts += _split_secrets(self.slack.app_token)
        if self.mattermost is not None:
            texts += _split_secrets(self.mattermost.secret) + _split_secrets(
                self.mattermost.access_token
            )
        return list(dict.fromkeys(filter(None, texts)))


def _split_secrets(secrets: Secret | None) -> list[str]:
    """Return the distinct entries of a comma-separated list of secrets."""
    parts = secrets.reveal().split(",") if secrets else ()
    return list(dict.fromkeys(filter(None, (part.strip() for part in parts))))


VENDORS: Final = {
    "github": ("GitHub", "The webhook's secret"),
    "gitlab": ("GitLab", "The webhook's secret token"),
    "gitea": ("Gitea or Forgejo", "The webhook's secret"),
    "jira": ("Jira", "The webhook's secret, or the `token` of its URL"),
    "confluence": ("Confluence", "The webhook's secret, or the `token` of its URL"),
    "plane": ("Plane", "The webhook's secret key"),
    "slack": ("Slack", "The signing secret of each app, separated by commas"),
}
"""Vendors that are verified by one secret: display name, and the vendor's term for the secret."""


_INTEGRATIONS: Final = {
    vendor: Key(shape="table", of=vendor, about=f"Webhooks from {display_name}.")
    for vendor, (display_name, _) in VENDORS.items()
} | {
    "mattermost": Key(
        shape="table", of="mattermost", about="Posts from Mattermost, by webhook or websocket."
    ),
    "generic": Key(shape="named", of="generic", about="Custom JSON webhook senders, by name."),
}


_WITH_LOOKUP: Final = ("jira", "confluence")
"""Vendors with payloads that lack their conversation, such as a server edition's new comment."""


_LOOKUP: Final = Key(
    example="our_lookups:find",
    about="A `module:function` that finds the conversation of a payload that lacks it.",
)


_EXTRA_SECRETS: Final = Key(
    shape="secret",
    example="${OLD_WEBHOOK_SECRET}",
    about="Further accepted secrets, separated by commas: for several hooks, or a rotation.",
)


_SECRETS: Final[Mapping[str, Section]] = {
    vendor: {
        "secret": Key(
            shape="secret",
            required=True,
            example=f"${{{vendor.upper()}_WEBHOOK_SECRET}}",
            about=f"{secret}; must come from an environment variable.",
        ),
        "extra_secrets": _EXTRA_SECRETS,
    }
    | ({"lookup": _LOOKUP} if vendor in _WITH_LOOKUP else {})
    for vendor, (_, secret) in VENDORS.items()
}


_POLLED: Final = {
    vendor: {
        **_SECRETS[vendor],
        "secret": structs.replace(_SECRETS[vendor]["secret"], required=False),
        "poll": Key(
            shape="lines",
            example="[acme/app]",
            about="Repositories whose changes the node asks for; with a webhook, the missed ones.",
        ),
        "token": Key(
            shape="secret",
            example=f"${{{vendor.upper()}_TOKEN}}",
            about="With `poll`: a token that may read their issues and pull requests.",
        ),
        "every_s": Key(
            shape="number",
            minimum=1,
            maximum=3600,
            default=f"{POLL_S:g}",
            example="30",
            about="With `poll`: seconds between two polls.",
        ),
    }
    for vendor in POLLED
}


_SLACK: Final = {
    **_SECRETS["slack"],
    "secret": structs.replace(_SECRETS["slack"]["secret"], required=False),
    "app_token": Key(
        shape="secret",
        example="${SLACK_APP_TOKEN}",
        about="App-level token of each app that uses Socket Mode, separated by commas.",
    ),
    "url": Key(
        default=SLACK_API,
        example="https://slack-gov.com/api",
        about="URL of the API that opens Socket Mode connections.",
    ),
}


_MATTERMOST: Final = {
    "secret": Key(
        shape="secret",
        example="${MATTERMOST_HOOK_TOKEN}",
        about="Token of the outgoing webhook; separate several tokens with commas.",
    ),
    "url": Key(
        example="https://chat.octo.example",
        about="URL of the server whose websocket delivers posts.",
    ),
    "access_token": Key(
        shape="secret",
        example="${MATTERMOST_ACCESS_TOKEN}",
        about="Access token of each account that listens, separated by commas.",
    ),
}


def _path_key(example: str, about: str) -> Key:
    return Key(example=example, about=about)


_GENERIC: Final = {
    "secret": Key(
        shape="secret",
        required=True,
        example="${DEPLOYS_SECRET}",
        about="Secret that verifies a delivery; must come from an environment variable.",
    ),
    "extra_secrets": _EXTRA_SECRETS,
    "header": Key(
        required=True, example="X-Signature", about="The header with the signature or the token."
    ),
    "verify": Key(
        default="hmac",
        choices=("hmac", "token"),
        example="hmac",
        about="Whether the header holds an HMAC of the body (hex or Base64), or the secret itself.",
    ),
    "prefix": Key(
        example="sha256=",
        about="Text before the value in the header (`Bearer`); spaces after it are ignored.",
    ),
    "algorithm": Key(
        default="sha256",
        choices=("sha256", "sha1", "sha512"),
        example="sha512",
        about="The hash of the HMAC.",
    ),
    "event": _path_key("event.type", "Path to the event type; the default type is `event`."),
    "sender": _path_key("actor.name", "Path to the sender."),
    "subject": _path_key("title", "Path to the title."),
    "conversation": _path_key("build.id", "Path to the conversation's id."),
    "body": _path_key("message.text", "Path to the text."),
    "addressed": _path_key("owners[*].email", "Path to handles, role names or e-mail addresses."),
    "delivery": _path_key("id", "Path to the delivery id, which is used to drop duplicates."),
}


_HEADER: Final = re.compile(r"[A-Za-z0-9-]{1,64}")
_REPOSITORY: Final = re.compile(r"\w[\w.-]{0,99}/(?!\.\.?$)[\w.-]{1,100}", re.ASCII)
"""`owner/name`, where the name is not `.` or `..`."""
_SINGLE: Final = ("event", "sender", "conversation", "delivery")
"""The keys of a generic source whose JSON path must select one value, not many."""


def read_integrations(record: SectionValues, report: Report) -> Integrations:
    """Read `integrations` and add its problems to the report."""
    integrations = record.block("integrations")
    blocks = {vendor: integrations.record(vendor) for vendor in VENDORS}
    connected: dict[str, Any] = {
        vendor: each.onto(Integration(secret=secret))
        for vendor, each in blocks.items()
        if each and (secret := each.secret("secret"))
    }
    for vendor in POLLED:
        if (keys := blocks[vendor]) and (polled := _polled(keys, report)):
            connected[vendor] = polled
    if (
        blocks["gitea"]
        and blocks["gitea"].has("poll")
        and not record.block("api_urls").has("gitea")
    ):
        report.add(*blocks["gitea"].at("poll"), "`poll` also needs `api_urls.gitea`")
    if (slack := blocks["slack"]) and (by_socket := _slack_socket(slack, report)):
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


def _polled(record: SectionValues, report: Report) -> PolledIntegration | None:
    """Check the keys of GitHub or Gitea. Return the integration if it polls, or else None."""
    if not record.has("poll"):
        if not record.has("secret"):
            report.add(record.location, record.path, "the key 'secret' is missing, or else 'poll'")
        for key in filter(record.has, ("token", "every_s")):
            report.add(*record.at(key), f"`{key}` also needs `poll`")
        return None
    repos = record.lines("poll")
    token = record.secret("token")
    if not 0 < len(repos) <= MAX_POLLED or not all(map(_REPOSITORY.fullmatch, repos)):
        report.add(*record.at("poll"), f"list 1 to {MAX_POLLED} repositories, like acme/app")
    if not record.has("token"):
        report.add(*record.at("poll"), "`poll` also needs `token`")
    if record.has("extra_secrets") and not record.has("secret"):
        report.add(*record.at("extra_secrets"), "`extra_secrets` also needs `secret`")
    return (
        record.onto(PolledIntegration(secret=Secret(""), poll=(), token=token)) if token else None
    )


def _slack_socket(record: SectionValues, report: Report) -> SlackSocketIntegration | None:
    """Check Slack's keys. Return the integration if it uses Socket Mode."""
    url = record.line("url")
    token = record.secret("app_token")
    if url and (fault := url_fault(url, SLACK_API)):
        report.add(*record.at("url"), f"{record.written('url')} {fault}")
    if record.has("url") and not record.has("app_token"):
        report.add(*record.at("url"), "`url` also needs `app_token` for Socket Mode")
    if not record.has("secret") and not record.has("app_token"):
        needed = "one of `secret` (webhooks) and `app_token` (Socket Mode) is needed"
        report.add(record.location, record.path, needed)
    return (
        None
        if token is None
        else record.onto(SlackSocketIntegration(secret=Secret(""), app_token=token))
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
            record.location,
            record.path,
            "one of `secret` (outgoing webhooks) and `url` (the websocket) is needed",
        )
    return record.onto(MattermostIntegration())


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
    rule = record.onto(Rule(header=header), **paths)
    return record.onto(GenericIntegration(secret=secret, rule=rule))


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


SECTION: Final = CompanySection(
    tables={
        "company": {
            "integrations": Key(
                shape="table", of="integrations", about="External systems that may send events."
            ),
        },
        "integrations": _INTEGRATIONS,
        **_SECRETS,
        **_POLLED,
        "slack": _SLACK,
        "mattermost": _MATTERMOST,
        "generic": _GENERIC,
    },
    fields={"integrations": Field(lambda company, seats: read_integrations(company, seats.report))},
)
