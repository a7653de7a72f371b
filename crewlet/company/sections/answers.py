"""`answers`, `tokens`, `api_urls` and `github_apps`: which seats post, as whom and where."""

from collections.abc import Mapping
from typing import Final

from msgspec import Struct, field

from crewlet.company.key import Key
from crewlet.company.problems import Report
from crewlet.company.reader import SectionValues
from crewlet.company.scalars import url_fault
from crewlet.company.secret import Secret
from crewlet.company.section import CompanySection, Field, labelled
from crewlet.company.sections.directory import Directory, Seat
from crewlet.sources.chats import CHATS

ACCOUNTS: Final = {
    "github": ("github_login",),
    "gitlab": ("gitlab_username", "gitlab_user_id"),
    "gitea": ("gitea_login",),
    **{chat.name: (chat.contact,) for chat in CHATS.values()},
    "jira": ("atlassian_account_id",),
}
"""The vendors that take posts, and the keys of `contact` that name an account there."""


PUBLIC_URLS: Final = {
    "github": "https://api.github.com",
    "slack": "https://slack.com/api",
}
"""The other vendors have no default, because their servers are often self-hosted."""


GITEA_API: Final = "/api/v1"


TOKENS: Final = {
    vendor: Key(
        shape="secret",
        example=f"${{DEV_{vendor.upper()}_TOKEN}}",
        about=about,
        takes_app=vendor == "github",
    )
    for vendor, about in {
        "github": "Token that may write issues, pull requests and discussions.",
        "gitlab": "Access token with the scope `api`.",
        "gitea": "Access token with the scopes `write:issue` and `read:repository`.",
        "slack": "Bot token with `chat:write`, `im:write` and the `history` scopes of its chats.",
        "mattermost": "Access token of the seat's account.",
        "jira": "`EMAIL:API_TOKEN` for Jira Cloud, or a personal access token for a server.",
    }.items()
}


API_URLS: Final = {
    vendor: Key(default=default, example=example, about=about)
    for vendor, default, example, about in (
        ("github", PUBLIC_URLS["github"], "https://git.octo.example/api/v3", "URL of the API."),
        ("gitlab", "", "https://gitlab.com", "URL of the server, self-hosted or public."),
        ("gitea", "", "https://git.octo.example", "URL of the Gitea or Forgejo server."),
        ("slack", "`integrations.slack.url`", "https://slack-gov.com/api", "URL of the API."),
        ("mattermost", "`integrations.mattermost.url`", "https://octo.example", "The server."),
        ("jira", "", "https://octo.atlassian.net", "URL of the site."),
    )
}


GITHUB_APP: Final = {
    "id": Key(required=True, example="Iv23liAbCdEf", about="The app's client id, or its number."),
    "installation": Key(
        shape="integer",
        required=True,
        minimum=1,
        maximum=2**53,
        example="51234567",
        about="The number at the end of the URL of the installation's settings.",
    ),
    "key": Key(
        shape="secret",
        required=True,
        example="${DEV_APP_KEY}",
        about="The text of the app's private key file.",
    ),
    "repositories": Key(
        shape="lines",
        default="all of the installation",
        example="[app]",
        about="The repositories that its tokens reach, without their owner. "
        "By default, those that you chose when you installed the app.",
    ),
}


ANSWERS_KEY: Final = Key(
    default="the outer level's, else an `agent` or `program` posts on items only",
    choices=("record", "post"),
    example="post",
    about="With `post`, an answer is also posted in the conversation that it came from.",
)

TOKENS_KEY: Final = Key(shape="table", of="tokens", about="The tokens with which the seat posts.")
API_URLS_KEY: Final = Key(shape="table", of="api_urls", about="The servers that take posts.")


class GitHubApp(Struct, frozen=True, kw_only=True):
    id: str = ""
    installation: int = 0
    key: Secret
    repositories: tuple[str, ...] = ()


class Posting(Struct, frozen=True, kw_only=True):
    """Which seats post their answers, and what they need for it.

    - `seats` has the handles of the seats with `answers: post`.
    - `recording` has the handles of those with `answers: record`.
    - `tokens` has the API tokens by handle, and then by vendor, such as `github`.
    - `urls` has the URLs that the company file gives, by vendor.
    - `apps` has the entries of `github_apps`, by name.
    """

    seats: frozenset[str] = frozenset()
    recording: frozenset[str] = frozenset()
    tokens: Mapping[str, Mapping[str, Secret]] = field(default_factory=dict)
    urls: Mapping[str, str] = field(default_factory=dict)
    apps: Mapping[str, GitHubApp] = field(default_factory=dict)

    def token(self, handle: str, vendor: str) -> Secret | None:
        return self.tokens.get(handle, {}).get(vendor)

    def url(self, vendor: str) -> str:
        """Return the base URL of the vendor's API: the company file's, or else the public one."""
        url = self.urls.get(vendor) or PUBLIC_URLS.get(vendor, "")
        return url.removesuffix(GITEA_API) + GITEA_API if vendor == "gitea" else url


def read_posting(record: SectionValues, directory: Directory) -> Posting:
    """Read the keys, and report each token, account and URL that a post would lack."""
    answers = directory.inherited(record, "answers")
    report = directory.report
    seats = set()
    tokens = {}
    for role, _ in directory.roles("human"):
        if role.has("tokens"):
            report.add(*role.at("tokens"), "a human has no tokens: this seat posts nothing")
    for role, seat in directory.roles("agent"):
        if (section := role.record("tokens")) is not None:
            tokens[seat.handle] = _tokens(section, seat, record, report)
        if answers.get(seat.handle) == "post":
            seats.add(seat.handle)
            _check_tokens(role, seat, record, report)
    return Posting(
        seats=frozenset(seats),
        recording=frozenset(handle for handle, value in answers.items() if value == "record"),
        tokens=tokens,
        urls=_urls(record, report),
        apps=_apps(record, report),
    )


def _apps(company: SectionValues, report: Report) -> dict[str, GitHubApp]:
    apps = {}
    for name, section in company.named("github_apps").items():
        if (key := section.secret("key")) is None:
            continue
        if "PRIVATE KEY-----" not in key.reveal():
            problem = "the variable must hold the text of the key's .pem file, not its path"
            report.add(*section.at("key"), problem)
        apps[name] = section.onto(GitHubApp(key=key))
        if any("/" in one for one in apps[name].repositories):
            report.add(*section.at("repositories"), "write `app` for the repository `octo/app`")
    return apps


def _url_section(company: SectionValues, vendor: str) -> tuple[SectionValues, str] | None:
    """The section and the key that give a vendor's URL."""
    if (urls := company.block("api_urls")).has(vendor):
        return urls, vendor
    integration = company.block("integrations").block(vendor)
    return (integration, "url") if integration.has("url") else None


def _urls(company: SectionValues, report: Report) -> dict[str, str]:
    urls = {}
    for vendor in ACCOUNTS:
        if (source := _url_section(company, vendor)) is not None:
            section, key = source
            urls[vendor] = url = section.line(key).rstrip("/")
            if url and key == vendor and (fault := url_fault(url, API_URLS[vendor].example)):
                report.add(*section.at(key), f"the value {fault}")
    return urls


def _tokens(
    section: SectionValues, seat: Seat, company: SectionValues, report: Report
) -> dict[str, Secret]:
    """Return a seat's tokens by vendor. Report one without the seat's account or a server."""
    tokens = {}
    for vendor in filter(section.has, ACCOUNTS):
        account = ACCOUNTS[vendor][0]
        if not seat.account(account) and not report.skipped:
            problem = f"{seat.handle} would be woken by its own posts"
            report.add(*section.at(vendor), f"{problem}; name its account in `contact.{account}`")
        if vendor not in PUBLIC_URLS and _url_section(company, vendor) is None:
            example = f"`api_urls: {{{vendor}: {API_URLS[vendor].example}}}`"
            problem = f"the token has no server; write its URL at the top, as in {example}"
            report.add_unless_stored(*section.at(vendor), problem)
        if (token := section.secret(vendor)) is not None:
            tokens[vendor] = type(token)(token.reveal().strip())
    return tokens


def _check_tokens(role: SectionValues, seat: Seat, company: SectionValues, report: Report) -> None:
    """Report each vendor whose events can wake this posting seat, but for which it has no token."""
    integrations = company.block("integrations")
    tokens = role.block("tokens")
    routed = {
        route.line("event").partition("/")[0]
        for route in company.records("routes")
        if route.line("to") in (seat.handle, seat.name)
    }
    for vendor, accounts in ACCOUNTS.items():
        if not integrations.has(vendor) or tokens.has(vendor):
            continue
        if vendor in routed or any(map(seat.account, accounts)):
            report.add(
                *role.at("tokens"),
                f"{seat.handle} posts its answers and has no {vendor} token; write "
                f'`tokens: {{{vendor}: "{TOKENS[vendor].example}"}}`, or `answers: record`',
            )


def _entries(posting: Posting) -> dict[str, object]:
    return {
        **{f"answers of {handle}": "post" for handle in sorted(posting.seats)},
        **{f"answers of {handle}": "record" for handle in sorted(posting.recording)},
        **labelled("tokens of")(posting.tokens),
        **labelled("api_urls of")(posting.urls),
        **labelled("github app")(posting.apps),
    }


SECTION: Final = CompanySection(
    inherited={"answers": ANSWERS_KEY},
    tables={
        "company": {
            "api_urls": API_URLS_KEY,
            "github_apps": Key(
                shape="named", of="github_apps", about="GitHub Apps whose tokens the node renews."
            ),
        },
        "github_apps": GITHUB_APP,
        "role": {"tokens": TOKENS_KEY},
        "tokens": TOKENS,
        "api_urls": API_URLS,
    },
    fields={"posting": Field(read_posting, _entries)},
)
