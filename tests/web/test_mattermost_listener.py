"""A node that listens to Mattermost: mentions, replies, reactions, accounts and missed posts."""

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import partial

import pytest
from web_edge import until

from crewlet import sources
from crewlet.broker.memory import MemoryBroker
from crewlet.company import parse_company
from crewlet.company.secret import Secret
from crewlet.events import Event, Trace, types
from crewlet.node import Node
from crewlet.turn import Turn
from crewlet.web import mattermost_history, mattermost_socket
from crewlet.web.mattermost_api import ApiError, MattermostApi
from tests.web.mattermost_server import Mattermost, mattermost

COMPANY = """
name: Company M
roles:
  - {name: Dev, handle: dev, contact: {mattermost_user_id: devid}}
  - {name: Ops, handle: ops, contact: {mattermost_user_id: opsid}}
integrations: {mattermost: {url: %s, access_token: "${TOKENS}"}}
routes: [{event: mattermost/posted, to: ops, where: {addressed: "@oncall"}}]
"""
BOT = {"from_bot": "true"}


@pytest.fixture(autouse=True)
def short_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    quick = partial(mattermost_socket.MattermostSocket, first_wait_s=0.01)
    monkeypatch.setattr(mattermost_socket, "MattermostSocket", quick)


class Fleet:
    """Nodes on one broker, and the (seat, conversation, body) of each event that they worked."""

    def __init__(self, chat: Mattermost) -> None:
        self.chat = chat
        self.broker = MemoryBroker()
        self.worked: list[tuple[str, str, str]] = []
        self.gaps: list[str] = []

    async def _turn(self, turn: Turn) -> None:
        key = turn.conversation.partition_key.removeprefix("mattermost:")
        self.worked += [(turn.seat.handle, key, event.body) for event in turn.events]

    def _on_event(self, topic: str, event: Event) -> None:
        skipped = event.type == types.NOTIFICATION_SKIPPED
        if skipped and event.value("reason", str, "") == "source disconnected":
            self.gaps.append(event.value("detail", str, ""))

    @asynccontextmanager
    async def node(self, *users: str, state: str = "connected") -> AsyncIterator[Node]:
        tokens = ",".join(f"token-{user}" for user in users)
        company = parse_company(COMPANY % self.chat.url, env={"TOKENS": tokens})
        client = self.broker.client(f"n{len(self.chat.heads)}")
        async with Node(company, turn=self._turn, broker=client, web=False, admin=False) as node:
            node.queue.add_listener(self._on_event)
            await until(
                lambda: all(one.state == state for one in node.edge.chats["mattermost"].accounts)
            )
            yield node

    async def expect(self, *worked: tuple[str, str, str]) -> None:
        """Wait for these events, then for a later post to each seat; none may be extra."""
        await until(lambda: len(self.worked) >= len(worked))
        last = self.chat.write("ann", "@dev @ops end")
        await until(lambda: sum(key == f"town:{last}" for _, key, _ in self.worked) == 2)
        assert sorted(one for one in self.worked if one[1] != f"town:{last}") == sorted(worked)
        self.worked.clear()


def play(test: Callable[[Fleet, Mattermost], Awaitable[None]]) -> None:
    async def run() -> None:
        async with mattermost() as chat:
            await test(Fleet(chat), chat)

    asyncio.run(run())


@pytest.mark.real
@pytest.mark.field("V3")
@pytest.mark.parametrize("account", ["listener", "dev"])
def test_every_mentioned_seat_is_woken_whichever_account_listens(account: str) -> None:
    async def test(fleet: Fleet, chat: Mattermost) -> None:
        async with fleet.node(account):
            text = "@dev, _@OPS_ and @stranger"
            chat.write("ann", text)
            chat.write("ann", "@oncall help")
            both = [(seat, "town:p0", text) for seat in ("dev", "ops")]
            await fleet.expect(*both, ("ops", "town:p1", "@oncall help"))

    play(test)


@pytest.mark.real
@pytest.mark.field("V3")
def test_an_outgoing_webhook_that_comes_first_does_not_hide_the_mentions() -> None:
    async def test(fleet: Fleet, chat: Mattermost) -> None:
        async with fleet.node("listener") as node:
            hook = {"post_id": "p0", "channel_id": "town", "user_id": "annid", "text": "@dev go"}
            await node.edge.accept("mattermost", {}, json.dumps(hook).encode(), Trace.root())
            chat.write("ann", "@dev go")
            await fleet.expect(("dev", "town:p0", "@dev go"))

    play(test)


@pytest.mark.real
@pytest.mark.field("V1")
def test_a_reply_wakes_the_agents_that_wrote_in_the_thread() -> None:
    async def test(fleet: Fleet, chat: Mattermost) -> None:
        root = chat.write("dev", "written before the node listened", props=BOT)
        async with fleet.node("listener"):
            chat.write("ops", "I agree", root_id=root, props=BOT)
            chat.write("ann", "go on", root_id=root)
            await fleet.expect(("dev", "town:p0", "go on"), ("ops", "town:p0", "go on"))

    play(test)


@pytest.mark.real
@pytest.mark.field("VC5")
def test_each_account_hears_its_direct_messages_and_a_shared_post_is_one_turn() -> None:
    async def test(fleet: Fleet, chat: Mattermost) -> None:
        async with fleet.node("dev", "ops") as node:
            chat.write("ann", "one", "dmdev")
            chat.write("ann", "two", "dmops")
            chat.write("ann", "@dev three")
            direct = ("dev", "dmdev", "one"), ("ops", "dmops", "two")
            await fleet.expect(*direct, ("dev", "town:p2", "@dev three"))
            assert {"token-dev", "token-ops"} <= set(node.company.integrations.secrets())

    play(test)


@pytest.mark.real
@pytest.mark.field("VC4")
def test_a_persons_reaction_to_an_agents_post_wakes_it_in_the_thread() -> None:
    async def test(fleet: Fleet, chat: Mattermost) -> None:
        root = chat.write("ann", "release")
        own = chat.write("dev", "ship?", root_id=root, props=BOT)
        async with fleet.node("listener"):
            for user, post in (("ops", own), ("dev", own), ("ann", root), ("ann", own)):
                chat.react(user, post)
            await fleet.expect(("dev", "town:p0", "reacted with :+1: to post p1"))

    play(test)


@pytest.mark.real
@pytest.mark.field("D5")
def test_posts_are_fetched_after_a_lost_connection_and_by_the_next_node() -> None:
    async def test(fleet: Fleet, chat: Mattermost) -> None:
        chat.write("ann", "@dev before the first start")
        async with fleet.node("dev"):
            chat.disconnect()
            chat.write("ann", "@ops while away")
            await fleet.expect(("ops", "town:p1", "@ops while away"))
        chat.write("ann", "between nodes", "dmdev")
        chat.write("ann", "@ops too")
        async with fleet.node("dev") as node:
            await fleet.expect(("dev", "dmdev", "between nodes"), ("ops", "town:p4", "@ops too"))
            assert (node.edge.chats["mattermost"].accounts[0].fetched, fleet.gaps) == (2, [])

    play(test)


@pytest.mark.real
@pytest.mark.field("D5")
def test_a_failed_fetch_is_on_record_and_is_retried_while_new_posts_arrive() -> None:
    async def test(fleet: Fleet, chat: Mattermost) -> None:
        async with fleet.node("listener") as node:
            [status] = node.edge.chats["mattermost"].accounts
            chat.failing["/channels"] = 502
            chat.disconnect()
            chat.write("ann", "@dev missed")
            await until(lambda: bool(fleet.gaps))
            chat.now += 60_000
            await fleet.expect()
            assert status.state == "behind" and "HTTP 502" in status.note
            chat.failing.clear()
            await fleet.expect(("dev", "town:p0", "@dev missed"))
            assert (status.state, status.fetched, len(fleet.gaps)) == ("connected", 1, 1)

    play(test)


@pytest.mark.real
@pytest.mark.field("D5")
def test_posts_that_cannot_be_fetched_are_a_gap_on_record(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(mattermost_history, "MAX_POSTS", 3)
    monkeypatch.setattr(mattermost_history, "PAGE", 2)
    monkeypatch.setattr("crewlet.web.mattermost_api.PAGE", 2)

    async def test(fleet: Fleet, chat: Mattermost) -> None:
        async with fleet.node("dev") as node:
            chat.failing["/channels/dmdev"] = 403
            chat.disconnect()
            chat.write("ann", "refused", "dmdev")
            for number in range(1, 6):
                chat.write("ann", f"@dev {number}")
            await fleet.expect(*(("dev", f"town:p{at}", f"@dev {at}") for at in (3, 4, 5)))
            town, direct = fleet.gaps
            assert "Town" in town and "limit is 3 posts" in town
            assert "HTTP 403" in direct
            assert node.edge.chats["mattermost"].accounts[0].last_gap == direct

    play(test)


@pytest.mark.real
@pytest.mark.field("D5")
def test_a_skipped_frame_number_starts_a_fetch() -> None:
    async def test(fleet: Fleet, chat: Mattermost) -> None:
        async with fleet.node("listener"):
            chat.write("ann", "@dev dropped", silent=True)
            chat.connections[0].seq += 1
            chat.write("ann", "chatter")
            await fleet.expect(("dev", "town:p0", "@dev dropped"))

    play(test)


@pytest.mark.real
@pytest.mark.field("L12")
def test_a_redirect_to_another_server_gets_no_token() -> None:
    async def test(fleet: Fleet, chat: Mattermost) -> None:
        async with mattermost() as other:
            chat.redirect = other.url.replace("http", "ws")
            async with fleet.node("dev", state="disconnected"):
                assert other.heads
            chat.redirect = other.url
            api = MattermostApi(chat.url, Secret("token-dev"), first_wait_s=0.01)
            with pytest.raises(ApiError, match="HTTP 307"):
                await api.me()
            await api.close()
        assert "token-dev" in chat.heads[0]
        assert "token-dev" not in repr(other.heads)

    play(test)


@pytest.mark.field("V5")
def test_a_forwarded_post_is_quoted() -> None:
    embed = {"type": "permalink", "data": {"post": {"user_id": "kimid", "message": "disk full"}}}
    post = {"id": "p1", "channel_id": "c1", "message": "yours", "metadata": {"embeds": [embed]}}
    frame = {"event": "posted", "data": {"post": json.dumps(post)}}
    [read] = sources.parse("mattermost", {}, json.dumps(frame).encode())
    assert isinstance(read, sources.Notification)
    assert read.body == "yours\n[forwarded] kimid\n> disk full"
