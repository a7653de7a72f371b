"""The keys that say which seats post their answers, with which tokens and where."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from msgspec import Struct, field

from crewlet.company.key import Key
from crewlet.company.secret import Secret

ACCOUNTS: Final = {
    "github": ("github_login",),
    "gitlab": ("gitlab_username", "gitlab_user_id"),
    "slack": ("slack_user_id",),
    "mattermost": ("mattermost_user_id",),
    "jira": ("atlassian_account_id",),
}
"""The vendors that take posts, and the keys of `contact` that name an account there."""

PUBLIC_URLS: Final = {
    "github": "https://api.github.com",
    "gitlab": "https://gitlab.com",
    "slack": "https://slack.com/api",
}

TOKENS: Final = {
    vendor: Key(shape="secret", example=f"${{DEV_{vendor.upper()}_TOKEN}}", about=about)
    for vendor, about in {
        "github": "Token that may write issues, pull requests and discussions.",
        "gitlab": "Access token with the scope `api`.",
        "slack": "Bot token with `chat:write` and the `history` scopes of its channels.",
        "mattermost": "Access token of the seat's account.",
        "jira": "`EMAIL:API_TOKEN` for Jira Cloud, or a personal access token for a server.",
    }.items()
}

API_URLS: Final = {
    vendor: Key(shape="line", default=default, example=example, about=about)
    for vendor, default, example, about in (
        ("github", PUBLIC_URLS["github"], "https://git.octo.example/api/v3", "URL of the API."),
        ("gitlab", PUBLIC_URLS["gitlab"], "https://git.octo.example", "URL of the server."),
        ("slack", "`integrations.slack.url`", "https://slack-gov.com/api", "URL of the API."),
        ("mattermost", "`integrations.mattermost.url`", "https://octo.example", "The server."),
        ("jira", "", "https://octo.atlassian.net", "URL of the site."),
    )
}

ANSWERS_KEY: Final = Key(
    shape="line",
    default="the outer level's, else record",
    choices=("record", "post"),
    example="post",
    about="With `post`, an answer is also posted in the conversation that it came from.",
)
TOKENS_KEY: Final = Key(shape="table", of="tokens", about="The tokens with which the seat posts.")
API_URLS_KEY: Final = Key(shape="table", of="api_urls", about="The servers that take posts.")


class Posting(Struct, frozen=True, kw_only=True):
    """`seats` post their answers. `tokens` is by handle and vendor, `urls` by vendor."""

    seats: frozenset[str] = frozenset()
    tokens: Mapping[str, Mapping[str, Secret]] = field(default_factory=dict)
    urls: Mapping[str, str] = field(default_factory=dict)

    def token(self, handle: str, vendor: str) -> Secret | None:
        return self.tokens.get(handle, {}).get(vendor)

    def url(self, vendor: str) -> str:
        return self.urls.get(vendor) or PUBLIC_URLS.get(vendor, "")

    def secrets(self) -> Iterator[str]:
        for tokens in self.tokens.values():
            yield from (token.reveal() for token in tokens.values())
