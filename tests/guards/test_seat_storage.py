"""The seats' stream deletes and skips only what it is sure of, and dead letters stay until dropped.

The server is a double, so that it can lose writes and refuse requests in virtual time.
tests/broker/test_seat_stream.py has a real one.
"""

from asyncio import gather, sleep
from datetime import UTC, datetime, timedelta
from fnmatch import fnmatchcase
from unittest.mock import AsyncMock, Mock

import pytest

from actors.delivery import Delivery, Mailbox
from actors.machines.mailbox_order import Removal
from actors.ports import StoredMessage, Unavailable
from crewlet import topics
from crewlet.broker.jetstream.batch_write import EXPECT
from crewlet.broker.jetstream.dead_letters import DeadLetters
from crewlet.broker.jetstream.seats import stream as seat_stream
from crewlet.broker.jetstream.seats.attempt_rows import SettledRanges
from crewlet.broker.jetstream.wire.api import (
    CONCURRENT_WRITE,
    STREAM_MISSING,
    WRONG_SEQUENCE,
    ApiError,
    StreamMessage,
)
from crewlet.broker.jetstream.wire.silences import Silences
from tests.guards.virtual import virtual

DEV = topics.inbox_of("dev")
AUDIT = Mailbox(topic=DEV.topic, group="audit")
OTHER_ERROR = 1


class Server:
    """One stream, with its API and its reader. `refusals` has the codes for the next requests."""

    def __init__(self, replicas=1):
        self.connection = Mock(large_reads=0, silences=Silences(lambda: False))
        self.replicas = replicas
        self.created = "first"
        self.now = datetime(2026, 6, 2, tzinfo=UTC)
        self.last = 0
        self.stored = {}
        self.refusals = []

    def put(self, subject=DEV.topic, body=b"", headers=None):
        self.last += 1
        self.now += timedelta(seconds=1)
        self.stored[self.last] = StreamMessage(subject, self.last, self.now, body, headers or {})

    def lose(self, writes):
        for _ in range(writes):
            del self.stored[self.last]
            self.last -= 1

    def on(self, pattern):
        glob = pattern.replace(">", "*")
        return [one for one in self.stored.values() if fnmatchcase(one.subject, glob)]

    def refuse(self):
        if self.refusals:
            raise ApiError(self.refusals.pop(0), "refused")

    async def ask(self, subject, body, headers=None, wait_s=0):
        self.refuse()
        if EXPECT in (headers or {}) and self.on(subject):
            raise ApiError(WRONG_SEQUENCE, "wrong last sequence")
        self.put(subject, body, headers)

    async def call(self, verb, request=None, wait_s=0):
        self.refuse()
        if verb.startswith("STREAM.INFO"):
            return self.info(**request or {})
        if verb.startswith("STREAM.PURGE"):
            end = request.get("seq", self.last + 1)
            purged = [one.sequence for one in self.on(request["filter"]) if one.sequence < end]
            return {"purged": len(list(map(self.stored.pop, purged)))}
        if not self.stored.pop(request["seq"], None):
            raise ApiError(OTHER_ERROR, "no message found")
        return {}

    def info(self, subjects_filter="", offset=0):
        """A page has one subject."""
        subjects = sorted({one.subject for one in self.on(subjects_filter)})
        page = {one: len(self.on(one)) for one in subjects[offset : offset + 1]}
        return {
            "config": {"num_replicas": self.replicas},
            "created": self.created,
            "ts": self.now.isoformat(),
            "total": len(subjects),
            "state": {"last_seq": self.last, "subjects": page},
        }

    async def message(self, stream, request, wait_s=0):
        match request:
            case {"last_by_subj": subject}:
                found = reversed(self.on(subject))
            case {"next_by_subj": subject, "start_time": time}:
                found = (one for one in self.on(subject) if one.at >= datetime.fromisoformat(time))
            case {"next_by_subj": subject, "seq": first}:
                found = (one for one in self.on(subject) if one.sequence >= first)
            case _:
                return self.stored.get(request["seq"])
        return next(found, None)

    async def page(self, stream, topic, first, most, *limits):
        return [one for one in self.on(topic) if one.sequence >= first][:most], None


class Announcements:
    """They arrive only at `catch_up`. A second `start` is a reconnect."""

    cursor = 0
    receipt = ""
    live = False

    def __init__(self, server, announce, prepare):
        self.server = server
        self.announce = announce
        self.prepare = prepare

    def restart(self):
        self.live = False

    async def start(self):
        self.live = False
        await self.prepare(1)
        self.live = True

    async def wait_until_live(self, wait_s):
        await self.start()

    def catch_up(self):
        for one in self.server.on(">"):
            if one.sequence > self.cursor:
                self.cursor = one.sequence
                self.announce(one.subject)


@pytest.fixture(autouse=True)
def announced_on_demand(monkeypatch):
    monkeypatch.setattr(seat_stream, "Announcements", Announcements)


def with_messages(number, replicas=1):
    server = Server(replicas)
    for _ in range(number):
        server.put()
    return server


async def client(server, copies=None):
    stream = seat_stream.SeatStream(server, server, None, copies)
    await stream.start()
    stream.leased = Mock(get=lambda mailbox: None)
    stream.rows = Mock(load=AsyncMock(return_value=((), None)), delete=AsyncMock())
    return stream


def has_settled(stream, first, last, at):
    stream.rows.load.return_value = (), SettledRanges(((first, last),), at)


@pytest.mark.parametrize(
    ("replicas", "lost", "new", "created", "resets"),
    [
        (1, 0, 0, "first", 0),
        (1, 0, 2, "first", 0),
        (1, 1, 0, "first", 1),
        (1, 1, 1, "first", 1),
        (1, 2, 5, "first", 1),
        (2, 1, 0, "first", 0),  # a replica lags
        (3, 0, 0, "again", 1),
    ],
)
@virtual
async def test_positions_are_forgotten_once_if_they_may_name_other_messages(
    replicas, lost, new, created, resets
):
    stream = await client(server := with_messages(3, replicas))
    server.lose(lost)
    server.created = created
    for _ in range(new):
        server.put()
    for _ in range(2):
        await stream.start()
        assert stream.leased.on_reset.call_count == resets


@pytest.mark.certifies(2160)
@virtual
async def test_a_read_that_overtakes_the_check_after_a_reconnect_is_no_loss():
    stream = await client(server := with_messages(3))
    call, page = server.call, server.page

    async def slow_answer(*args, **options):
        answer = await call(*args, **options)
        await sleep(0.2)
        return answer

    async def slow_request(*args):
        await sleep(0.1)
        server.put()
        return await page(*args)

    server.call, server.page = slow_answer, slow_request
    await gather(stream.read(DEV, 3, 1, leader=False, wait_s=1), stream.start())
    assert not stream.leased.on_reset.called


@pytest.mark.parametrize(
    ("replicas", "doubt"), [(1, "reconnect"), (3, "rewind"), (3, "missing stream")]
)
@virtual
async def test_nothing_is_deleted_while_the_positions_are_in_doubt(replicas, doubt):
    stream = await client(server := with_messages(4, replicas))
    if doubt == "rewind":
        stream.reload()
    else:
        server.refusals = [OTHER_ERROR if doubt == "reconnect" else STREAM_MISSING]
        with pytest.raises(ApiError):
            await stream.start()
    with pytest.raises(Unavailable):
        await stream.remove(DEV, Removal(1, (3,)))
    assert list(server.stored) == [1, 2, 3, 4]
    await stream.start()
    assert stream.leased.on_reset.called == (doubt == "rewind")
    await stream.remove(DEV, Removal(1, (3,)))
    assert list(server.stored) == [2, 4]


@pytest.mark.parametrize("is_announced", [True, False])
@virtual
async def test_a_message_stays_until_another_group_has_its_copy(is_announced):
    copies = Mock(wait_until_copied=AsyncMock(side_effect=[Unavailable("behind"), None]))
    stream = await client(server := Server(), copies)
    for subject in (topics.exists_marker(DEV), topics.exists_marker(AUDIT), DEV.topic):
        server.put(subject)
    if is_announced:
        stream.announcements.catch_up()
    with pytest.raises(Unavailable):
        await stream.remove(DEV, Removal(0, (3,)))
    assert server.on(DEV.topic)
    await stream.remove(DEV, Removal(0, (3,)))
    copies.wait_until_copied.assert_awaited_with(topics.digest(AUDIT), 3)
    assert list(server.stored) == [1, 2]


@virtual
async def test_a_refused_deletion_fails_only_if_the_message_stays():
    stream = await client(server := with_messages(1))
    server.refusals = [OTHER_ERROR]
    with pytest.raises(Unavailable):
        await stream.delete_message(1)
    for _ in range(2):
        await stream.delete_message(1)
        assert not server.stored


@virtual
async def test_emptying_a_mailbox_waits_for_a_reconnect_and_spares_the_others():
    stream = await client(server := with_messages(1))
    server.put(topics.inbox("ops"))
    server.put()
    stream.announcements.restart()
    for times in (1, 2):
        await stream.empty(DEV)
        assert (list(server.stored), stream.rows.delete.await_count) == ([2], times)


@virtual
async def test_each_client_learns_which_mailboxes_exist():
    one = await client(server := Server())
    other = await client(server)
    for change, mailbox, known in [
        (one.mark, DEV, (True, True, True)),
        (one.mark, AUDIT, (True, False, True)),
        (one.unmark, DEV, (True, False, False)),
        (one.unmark, AUDIT, (False, False, False)),
    ]:
        assert [await change(mailbox), await change(mailbox)] == [True, False]
        other.announcements.catch_up()
        for each in (one, other, await client(server)):
            found = each.covers(DEV.topic), each.is_only(DEV.topic), await each.exists(DEV)
            assert found == known
    other.leased.on_deleted.assert_called_once_with(DEV.topic)


@pytest.mark.parametrize(
    ("refusals", "error"), [([OTHER_ERROR], ApiError), ([CONCURRENT_WRITE] * 1000, Unavailable)]
)
@virtual
async def test_a_mailbox_exists_only_once_its_marker_is_stored(refusals, error):
    stream = await client(server := Server())
    server.refusals = list(refusals)
    with pytest.raises(error):
        await stream.mark(DEV)
    assert not await stream.exists(DEV)
    server.refusals = [CONCURRENT_WRITE] * 2
    assert await stream.mark(DEV) and await stream.has_marker(DEV)


@virtual
async def test_a_server_that_is_behind_does_not_report_an_empty_mailbox():
    stream = await client(server := Server(3))
    server.put()
    stream.announcements.catch_up()
    assert (await stream.state(DEV)).messages == 1
    server.lose(1)
    with pytest.raises(Unavailable):
        await stream.state(DEV)


@pytest.mark.parametrize(
    ("stored", "announced", "follows"),
    [([1, 2, 3], 2, [2]), ([1, 3, 2], 2, [2]), ([2, 3, 1, 3], 3, [2]), ([1, 3], 1, [])],
)
@virtual
async def test_a_clients_own_message_jumps_over_no_other(stored, announced, follows):
    stream = await client(Server())
    for position in stored:
        stream.on_stored(DEV.topic, position)
    stream.announcements.cursor = announced
    stream.on_published(DEV.topic, StoredMessage(3, "id", b""))
    assert [call.args[2] for call in stream.leased.on_published.call_args_list] == follows


@pytest.mark.parametrize("new", [0, 1, 3])
@virtual
async def test_a_new_message_at_a_lost_position_is_not_taken_for_settled(new):
    server = with_messages(5)
    then = server.now
    server.lose(2)
    for _ in range(new):
        server.put()
    has_settled(stream := await client(server), 1, 5, then)
    assert list((await stream.load_attempts(DEV)).settled) == [(1, 3)]


@virtual
async def test_what_precedes_the_deletion_of_its_mailbox_is_settled():
    stream = await client(server := with_messages(2))
    server.put(topics.deleted_marker(DEV))
    server.put()
    assert await stream.returned(DEV) == (1, 2)


@pytest.mark.parametrize("replicas", [1, 3])
@virtual
async def test_settled_messages_that_are_stored_again_are_found(replicas):
    stream = await client(server := with_messages(5, replicas))
    has_settled(stream, 2, 5, server.now)
    del server.stored[3], server.stored[5]
    assert await stream.returned(DEV) == (2, 4)


async def one_dead_letter(server):
    letters = DeadLetters(server, None)
    await letters.store(Delivery(DEV, b"words", 3, 7, "", "id"), "exit 1")
    return letters


@pytest.mark.parametrize("id", ["2", "3", "0", "-1", "one", "", "\N{FULLWIDTH DIGIT ONE}"])
@virtual
async def test_only_the_id_of_a_dead_letter_drops_anything(id):
    letters = await one_dead_letter(server := Server())
    server.put("of.another.program")
    assert await letters.drop(id) is False
    assert list(server.stored) == [1, 2]


@virtual
async def test_a_dead_letter_is_reported_as_dropped_only_by_the_client_that_deleted_it():
    letters = await one_dead_letter(server := Server())
    server.refusals = [OTHER_ERROR]
    with pytest.raises(Unavailable):
        await letters.drop("1")
    assert (await letters.get("1")).body == b"words"
    assert await letters.drop("1") is True
    await one_dead_letter(server)
    server.refuse = server.stored.clear  # another client is faster
    assert await letters.drop("2") is False


@virtual
async def test_a_replicated_mailbox_is_emptied_without_announcements():
    stream = await client(server := with_messages(2, replicas=3))
    stream.announcements.restart()
    stream.announcements.wait_until_live = AsyncMock(side_effect=Unavailable("no consumer"))
    await stream.empty(DEV)
    assert not server.stored


@virtual
async def test_the_stream_is_connected_while_its_client_is():
    stream = await client(server := Server())
    for is_connected in (True, False):
        server.connection.connected = is_connected
        assert stream.connected is is_connected


@virtual
async def test_a_clients_own_messages_follow_each_other_without_an_announcement():
    stream = await client(Server())
    stream.announcements.cursor = 1
    stream.on_stored(DEV.topic, 1)
    for position in (2, 3, 2, 4):
        stream.on_stored(DEV.topic, position)
        stream.on_published(DEV.topic, StoredMessage(position, "id", b""))
    offered = [call.args[1].position for call in stream.leased.on_published.call_args_list]
    assert offered == [2, 3, 4]
