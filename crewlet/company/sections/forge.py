"""`workspace.forge`: the server on which a seat's work becomes a pull request."""

import re
from collections.abc import Iterable
from typing import Final
from urllib.parse import urlsplit

from msgspec import Struct

from crewlet.company.key import Key
from crewlet.company.sections.answers import GITEA_API, PUBLIC_URLS

FORGES: Final = ("github", "gitea")
_GITHUB_HOSTS: Final = ("github.com", "www.github.com")

CI_FILES: Final = (
    *(".github/workflows", ".github/actions", ".gitea/workflows", ".forgejo/workflows"),
    *(".woodpecker", ".woodpecker.yml", ".woodpecker.yaml", ".drone.yml", ".circleci"),
    *(".buildkite", ".travis.yml", ".cirrus.yml", "Jenkinsfile", "azure-pipelines.yml"),
)
"""The files and folders, from the top of a repository, that say what its CI runs."""

FORGE_KEY: Final = Key(
    shape="line",
    example="github",
    about="`github` or `gitea`: checked work becomes a pull request there, and issues become "
    "items. `none` removes an inherited one.",
)

_URL: Final = re.compile(
    r"(?P<site>https?://(?P<host>[^/]+)(?:/.+)?)/(?P<name>\w[\w.-]*/(?!\.+$)[\w.-]+)", re.ASCII
)
"""A repository's web URL: the site, perhaps with a path, and then `owner/name`."""


class Address(Struct, frozen=True):
    """A repository on a forge. `name` is like `acme/app`, and `api` is the URL of the API."""

    vendor: str
    api: str
    name: str


def address_of(vendor: str, repo: str, api_url: str = "") -> Address:
    """Return the forge's API and the repository's name for the URL `repo`. Raises ValueError.

    `api_url` is the vendor's entry in `api_urls`, if any.
    """
    if vendor == "gitlab":
        raise ValueError(
            "`workspace.forge` does not support GitLab; leave it out, write `merge: off`, and "
            "give the seat a tool server that opens merge requests"
        )
    if vendor not in FORGES:
        raise ValueError("`workspace.forge` is `github`, `gitea` (also for Forgejo) or `none`")
    if (url := _URL.fullmatch(repo.rstrip("/").removesuffix(".git"))) is None:
        raise ValueError("`workspace.forge` needs a `repo` like https://github.com/acme/app")
    if vendor == "gitea":
        api = (api_url or url["site"]).removesuffix(GITEA_API) + GITEA_API
    else:
        api = api_url or _api_of_github(url["site"], url["host"].lower())
    return Address(vendor, api, url["name"])


def api_url_for(repo: str, api_url: str, other_repos: Iterable[str]) -> str:
    """Return the entry of `api_urls`, or '' if that is plainly the API of another server.

    The entry holds for the whole company, and would get the token of each of its repositories.
    """
    api = urlsplit(api_url)
    repo_host = urlsplit(repo).hostname
    if repo_host in _GITHUB_HOSTS and api.path.endswith("/api/v3"):  # of an Enterprise Server
        return ""
    other_hosts = {urlsplit(one).hostname for one in other_repos} - {repo_host, None}
    is_for_other_host = any(api.hostname in (host, f"api.{host}") for host in other_hosts)
    return "" if is_for_other_host else api_url


def _api_of_github(site: str, host: str) -> str:
    if host in _GITHUB_HOSTS:
        return PUBLIC_URLS["github"]
    return f"https://api.{host}" if host.endswith(".ghe.com") else f"{site}/api/v3"
