"""Connects a seat to a vendor, with the token and the URL of the company file."""

import asyncio
import re
from base64 import b64encode
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from datetime import datetime, timedelta
from functools import partial
from typing import Any, Final

import structlog

from actors.ports import Clock
from crewlet.agents.tools.credentials import HeaderValue
from crewlet.common.redaction import redacted
from crewlet.company import Company, Seat
from crewlet.company.secret import as_written
from crewlet.company.sections.answers import ACCOUNTS, GITEA_API, PUBLIC_URLS, Posting
from crewlet.company.sections.directory import fold
from crewlet.features.outbound import mattermost, slack
from crewlet.features.outbound.api import VendorApi, open_client
from crewlet.features.outbound.destination import Destination
from crewlet.features.outbound.failure import PostFailed
from crewlet.features.outbound.gitea import GiteaThread
from crewlet.features.outbound.github import GitHubThread
from crewlet.features.outbound.github_discussion import GitHubDiscussion
from crewlet.features.outbound.gitlab import GitLabThread
from crewlet.features.outbound.jira import JiraThread
from crewlet.features.outbound.text import Posts, fitted, posts_for
from crewlet.features.outbound.thread import ChatThread, Comment, VendorThread, marker_of_part

MAX_SKEW: Final = timedelta(minutes=10)
"""A search starts this much earlier, because the vendor's clock may differ from the node's."""

ROUNDING: Final = timedelta(seconds=1)
"""Allows for a vendor that gives the time of a comment in whole seconds."""

BETWEEN_POSTS_S: Final = 1.0
"""GitHub and Slack ask for at most one post a second."""

LONG_TEXT: Final = 10_000
"""A text with more characters is converted in a thread, so that it does not stall the node."""


CHAT_THREADS: Final[Mapping[str, Callable[[VendorApi, Destination], ChatThread]]] = {
    "slack": slack.SlackThread,
    "mattermost": mattermost.MattermostThread,
}
_THREADS: Final[Mapping[str, Callable[[VendorApi, Destination], VendorThread]]] = {
    "github": GitHubThread,
    "gitlab": GitLabThread,
    "gitea": GiteaThread,
    "jira": JiraThread,
    **CHAT_THREADS,
}
_JIRA_CLOUD: Final = re.compile(r"https://[^/]+\.(?:atlassian\.(?:net|com)|jira\.com)(?:/|$)")

log = structlog.get_logger(__name__)


class Connection:
    """Reads and posts comments as one seat, at one vendor. Its methods raise PostFailed.

    A `Destination` is an issue, a pull request or a chat thread.

    - `mention`: the format of a mention, with `{}` for the account.
    - `may_use_threads`: a long text may be converted in a worker thread.
    - `colleagues`: the seats whose names may replace their account ids in a text.
    """

    def __init__(
        self,
        api: VendorApi,
        vendor: str,
        seat: Seat,
        mention: str = "@{}",
        *,
        may_use_threads: bool = True,
        colleagues: Sequence[Seat] = (),
    ) -> None:
        self._colleagues = colleagues
        self._mention_form = mention
        self._may_use_threads = may_use_threads
        self.api = api
        self._vendor = vendor
        self._seat = seat
        self.account = seat.account(ACCOUNTS[vendor][0])
        self._accounts = {fold(seat.account(kind)) for kind in ACCOUNTS[vendor]} - {""}

    async def comments(self, destination: Destination, since: datetime) -> Sequence[Comment]:
        """Return the destination's comments since that time, and perhaps some earlier ones."""
        thread = self._thread(destination)
        try:
            return await thread.comments(since - MAX_SKEW)
        except PostFailed as failure:
            raise await thread.explain(failure) from None

    def is_own(self, comment: Comment, since: datetime | None = None) -> bool:
        """Whether the seat's account wrote the comment, and, given `since`, no earlier than that.

        `since` is a time by this node's clock, which may differ from the vendor's.
        """
        if since and (comment.at is None or comment.at < since + self.api.skew - ROUNDING):
            return False
        return not self._accounts.isdisjoint(map(fold, comment.author))

    async def posts(self, text: str, to: Sequence[Seat] = ()) -> Posts:
        """Convert the text to the vendor's markup, split into as many posts as it needs.

        Secrets are redacted, and the people in `to` are mentioned first.
        """
        mentions = " ".join([await self._mention(person) for person in to])
        kind = ACCOUNTS[self._vendor][0]
        names = {one.account(kind).lower(): one.name for one in self._colleagues}
        convert = partial(posts_for, self._vendor, redacted(text), mentions, names)
        if self._may_use_threads and len(text) > LONG_TEXT:
            return await asyncio.to_thread(convert)
        return convert()

    async def post(
        self, destination: Destination, posts: Posts, marker: str, found: Sequence[Comment] = ()
    ) -> str:
        """Send the posts in order, and return the URL of the first.

        Each post carries a marker that is derived from `marker`, by which it can be found again.
        `found` has the posts of an earlier try. Sending goes on after the last of them.
        """
        markers = [marker_of_part(marker, index) for index in range(len(posts.texts))]
        urls = {markers.index(one.marker): one.url for one in found if one.marker in markers}
        for index in range(max(urls, default=-1) + 1, len(markers)):
            await asyncio.sleep(BETWEEN_POSTS_S if index else 0)
            try:
                urls[index] = (
                    await self._post(destination, posts.texts[index], markers[index])
                ).url
            except PostFailed as failure:
                # If earlier parts were posted, the next try must search for them first.
                failure.unknown |= index > 0
                raise
        return urls[min(urls)]

    async def _post(self, destination: Destination, text: str, marker: str) -> Comment:
        """Send one post. Log an error if the token turns out to be another account's."""
        thread = self._thread(destination)
        try:
            comment = await thread.post(text, marker)
        except PostFailed as failure:
            raise await thread.explain(failure) from None
        if any(comment.author) and not self.is_own(comment):
            log.error(
                "token_of_another_account",
                seat=self._seat.handle,
                posted_as=comment.author[0],
                fix=f"correct `contact.{ACCOUNTS[self._vendor][0]}`, or its posts will wake it",
            )
        return comment

    async def at_or_direct[T](
        self, destination: Destination, post: Callable[[Destination], Awaitable[T]]
    ) -> T:
        """Call `post` for the destination, or else for a direct channel with the person who asked.

        A person can send a command in a channel that the seat's account cannot post in, or outside
        any channel.
        """
        if destination.item:
            try:
                return await post(destination)
            except PostFailed as failure:
                if failure.kind != "permanent" or not destination.asker:
                    raise
        return await post(await self._direct_with(destination.asker))

    async def direct_destination(self, person: Seat) -> Destination:
        return await self._direct_with(person.account(ACCOUNTS[self._vendor][0]))

    async def _direct_with(self, account: str) -> Destination:
        channel = await self.chat().direct_channel(self.account, account)
        return Destination(vendor=self._vendor, item=channel)

    def chat(self, destination: Destination | None = None) -> ChatThread:
        """Return the chat thread at `destination`. This works only for a chat vendor.

        A call that is about accounts needs no destination.
        """
        return CHAT_THREADS[self._vendor](
            self.api, destination or Destination(vendor=self._vendor, item="")
        )

    def _thread(self, destination: Destination) -> VendorThread:
        if (
            destination.vendor == "github"
            and self.api.url.endswith(GITEA_API)
            and destination.kind == "pull"
        ):
            return GiteaThread(self.api, destination)  # `github` may point at a Gitea
        make = (
            GitHubDiscussion if destination.kind == "discussion" else _THREADS[destination.vendor]
        )
        return make(self.api, destination)

    async def _mention(self, person: Seat) -> str:
        """Return a mention of the person, or their plain name if they have no usable account."""
        account = person.account(ACCOUNTS[self._vendor][0])
        if account and self._vendor in CHAT_THREADS:
            try:
                return await self.chat().mention(account)
            except PostFailed:
                account = ""
        if not account:
            return fitted(self._vendor, person.name)
        return self._mention_form.format(account)


@asynccontextmanager
async def connect(
    company: Company,
    handle: str,
    destination: Destination,
    clock: Clock,
    transport: Any,
    reveal: HeaderValue = as_written,
) -> AsyncIterator[Connection]:
    """Open the seat's connection to the vendor of `destination`.

    `reveal` turns the configured token into the one to send. Raises PostFailed if the seat has no
    token, or the token would go to the wrong server.
    """
    vendor = destination.vendor
    seat = company.seat(handle)
    token = company.posting.token(handle, vendor)
    url = server_of(company.posting, destination)
    if seat is None or token is None:
        fix = f"add `tokens.{vendor}` to its role, or write `answers: record`"
        raise PostFailed("setup", f"{handle} has no {vendor} token", fix=fix)
    secret = await reveal(token)
    is_basic = vendor == "jira" and ":" in secret
    authorization = (
        f"Basic {b64encode(secret.encode()).decode()}" if is_basic else f"Bearer {secret}"
    )
    async with open_client(url, transport) as http:
        api = VendorApi(vendor, url, authorization, http, clock)
        mention = _mention_format(vendor, url, secret)
        yield Connection(
            api, vendor, seat, mention, may_use_threads=transport is None, colleagues=company.seats
        )


def _mention_format(vendor: str, url: str, secret: str) -> str:
    """Return the format of a mention, with `{}` for the account.

    Jira Cloud mentions people by account id. It is recognised by its URL, or by a token of the form
    `EMAIL:TOKEN`.
    """
    if vendor != "jira":
        return "@{}"
    is_cloud = _JIRA_CLOUD.match(url) or "@" in secret.rpartition(":")[0]
    return "[~accountid:{}]" if is_cloud else "[~{}]"


def server_of(posting: Posting, destination: Destination) -> str:
    """Return the URL of the vendor's API.

    Raises PostFailed if the company file names no server, and the vendor has no public one or the
    event came from another. That server's token would otherwise be sent to the public service.
    """
    vendor = destination.vendor
    is_public = not destination.site or f".{destination.site}".endswith(f".{vendor}.com")
    if vendor not in posting.urls and not (vendor in PUBLIC_URLS and is_public):
        reason = (
            f"the event comes from {destination.site[:100] or vendor}, and the file names no server"
        )
        raise PostFailed("setup", reason, fix=f"set `api_urls.{vendor}` in the company file")
    return posting.url(vendor)
