"""What the owner of a mailbox leaves to the next one, wherever it is stopped."""

import asyncio
import time
from asyncio import create_task, gather, sleep, wait_for
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace
from structlog.testing import capture_logs

from actors.consumer import leased_mailbox, leased_reader, leased_remover
from actors.delivery import Dead, Done, FreeRequeue, FreeRetry, Mailbox, Requeue, Retry
from actors.machines.mailbox_order import OVERDUE_S, Attempts, MailboxOrder, OwnerRecord
from actors.ports import NoMailbox, NotLive, StoredMessage, Unavailable
from crewlet.broker.jetstream import pull as pulls
from tests.guards.virtual import now, virtual
from tests.testing.conformance.scripted_log import MAILBOX, ScriptedLog, Storage

DEAD = Dead("broken")


class Owner(ScriptedLog):
    """`writes` names those that were confirmed, in order. `slow` has the seconds of each kind."""

    def __init__(self, storage):
        super().__init__(storage)
        self.writes = []
        self.reads = []
        self.dead = []
        self.slow = {}
        self.has_mailbox = True

    async def exists(self, mailbox):
        return self.has_mailbox

    async def read(self, mailbox, after, most, *, leader, wait_s):
        self.reads.append(now())
        return await super().read(mailbox, after, most, leader=leader, wait_s=wait_s)

    async def dead_letter(self, delivery, reason):
        await sleep(self.slow.get("bury", 0))
        self.storage.fail_at("bury_fails")
        self.dead.append(delivery.position)
        self.writes.append("bury")

    async def save_attempts(self, mailbox, record):
        await sleep(self.slow.get("save", 0))
        await super().save_attempts(mailbox, record)
        self.writes.append("save")

    async def remove(self, mailbox, removal):
        await sleep(self.slow.get("remove", 0))
        await super().remove(mailbox, removal)
        self.writes.append("remove")

    async def attach(self, epoch=1):
        self.announce()
        self.attachment = await self.leased.attach(MAILBOX, epoch)
        return self

    async def fetch(self, most=10, wait_s=1):
        return await self.leased.fetch(self.attachment, most, wait_s)

    async def work(self, most=10):
        await self.leased.begin(deliveries := await self.fetch(most))
        self.writes.clear()
        return deliveries

    async def successor(self):
        self.leased.close()
        return await Owner(self.storage).attach(self.attachment.epoch + 1)


async def owner_of(messages):
    """Their positions are 2, 4, 6 and so on."""
    storage = Storage()
    for _ in range(messages):
        storage.publish()
    return await Owner(storage).attach()


def counts(deliveries):
    return {one.position: one.count for one in deliveries}


@pytest.mark.parametrize("slow", ["bury", "save", "remove"])
@pytest.mark.parametrize("other", [DEAD, Done(), Requeue(), Retry(0.5)], ids=repr)
@virtual
async def test_a_crash_between_any_two_writes_loses_no_dead_letter(slow, other):
    for crash_s in range(12):
        owner = await owner_of(2)
        first, second = await owner.work()
        owner.slow = {"bury": 1, "save": 1, "remove": 1, slow: 4}
        settling = create_task(owner.leased.settle([(first, other), (second, DEAD)]))
        await sleep(crash_s + 0.5)
        settling.cancel()
        heir = await owner.successor()
        kept = {*owner.dead, *counts(await heir.fetch()), *counts(await heir.fetch())}
        assert kept >= ({4} if other == Done() else {2, 4}), crash_s


@virtual
async def test_a_message_stays_while_its_dead_letter_cannot_be_stored():
    owner = await owner_of(1)
    (one,) = await owner.work()
    owner.storage.faults["bury_fails"] = 1
    with pytest.raises(Unavailable):
        await owner.leased.settle([(one, DEAD)])
    await sleep(10)
    assert owner.storage.stored == (2,)
    await owner.leased.settle([(one, DEAD)])
    assert (owner.dead, owner.storage.stored) == ([2], ())


@pytest.mark.parametrize("failed_saves", [0, 2])
@pytest.mark.parametrize(
    ("verdict", "limit", "is_released", "writes"),
    [
        (Done(), 25, False, ["remove"]),
        (Done(), 1, False, ["save", "remove"]),
        (Done(), 25, True, ["save", "remove"]),
        (DEAD, 25, False, ["bury", "save", "remove"]),
    ],
)
@virtual
async def test_an_end_that_must_not_be_undone_is_recorded_before_the_deletion(
    verdict, limit, is_released, writes, failed_saves
):
    owner = await owner_of(1)
    (one,) = await owner.work()
    if is_released:
        await owner.leased.release(owner.attachment)
        owner.writes.clear()
    owner.storage.faults["save_fails"] = failed_saves
    await owner.leased.settle([(replace(one, limit=limit), verdict)])
    assert bool(owner.writes) == (is_released or verdict == DEAD), "only those are waited for"
    await sleep(1)
    assert owner.writes == writes
    assert (owner.leased.get(MAILBOX) is None) == is_released


@pytest.mark.parametrize("is_confirmed", [True, False])
@pytest.mark.parametrize(
    ("verdict", "count", "wait_s"),
    [(Requeue(), 2, 0), (FreeRequeue(), 1, 0), (Retry(5), 2, 5), (FreeRetry(5), 1, 0)],
)
@virtual
async def test_the_next_owner_goes_on_with_the_count_and_the_backoff(
    verdict, count, wait_s, is_confirmed
):
    owner = await owner_of(2)
    first, second = await owner.work()
    verdicts = [(first, verdict), (second, Done())]
    if is_confirmed:
        owner.storage.faults["send_lost"] = 9
        await owner.leased.settle(verdicts)
    else:
        owner.leased.say(verdicts)
    began = now()
    heir = await owner.successor()
    assert counts(await heir.fetch(wait_s=60)) == {2: count}
    assert now() - began == pytest.approx(wait_s)


@virtual
async def test_a_release_records_what_is_settled_before_it_waits_for_the_deletion():
    owner = await owner_of(1)
    (one,) = await owner.work()
    owner.slow["remove"] = 60
    owner.leased.say([(one, Done())])
    releasing = create_task(owner.leased.release(owner.attachment))
    await sleep(1)
    assert releasing.cancel()
    assert await (await owner.successor()).fetch() == []


@pytest.mark.parametrize("connected", [True, False])
@pytest.mark.parametrize("is_released", [True, False])
@virtual
async def test_a_stop_waits_for_its_deletions_unless_the_broker_is_gone(connected, is_released):
    owner = await owner_of(1)
    (one,) = await owner.work()
    if is_released:
        await owner.leased.release(owner.attachment)
    owner.slow = {"save": 0.5, "remove": 2}
    owner.connected = connected
    owner.leased.say([(one, Done())])
    began = now()
    await owner.leased.flush()
    assert (owner.storage.stored == (), now() > began) == (connected, connected)


@virtual
async def test_a_record_that_cannot_be_written_stops_neither_a_turn_nor_a_release():
    owner = await owner_of(1)
    owner.storage.faults["save_fails"] = 2
    assert counts(await owner.work()) == {2: 1}
    await owner.leased.release(owner.attachment)
    await owner.leased.release(owner.attachment)
    assert owner.writes == []
    with pytest.raises(NotLive):
        await owner.fetch()


@pytest.mark.parametrize("loss", ["lease", "epoch", "reset", "mailbox"])
@pytest.mark.parametrize("verdict", [Done(), Requeue()], ids=repr)
@virtual
async def test_a_verdict_from_before_a_loss_does_not_touch_the_new_delivery(loss, verdict):
    owner = await owner_of(1)
    (old,) = await owner.fetch()
    if loss == "lease":
        owner.leased.abandon(owner.attachment)
    elif loss == "reset":
        owner.leased.on_reset()
    elif loss == "mailbox":
        await owner.leased.release(owner.attachment)
        owner.leased.on_deleted(MAILBOX.topic)
    await owner.attach(2 if loss == "epoch" else 1)
    assert counts(await owner.fetch()) == {2: 1}
    owner.writes.clear()
    await owner.leased.begin([old])
    await owner.leased.settle([(old, verdict)])
    assert (await owner.fetch(), owner.writes, owner.storage.stored) == ([], [], (2,))


@virtual
async def test_an_owner_that_lost_its_lease_deletes_and_fetches_nothing_more():
    owner = await owner_of(1)
    (one,) = await owner.work()
    owner.leased.say([(one, Done())])
    owner.leased.abandon(owner.attachment)
    await sleep(10)
    assert (owner.writes, owner.leased.get(MAILBOX)) == ([], None)
    with pytest.raises(NotLive):
        await owner.fetch()


@virtual
async def test_a_new_lease_does_not_run_again_what_the_same_node_has_just_settled():
    owner = await owner_of(1)
    owner.leased.say([(one, Done()) for one in await owner.work()])
    assert await (await owner.attach(2)).fetch() == []


@pytest.mark.parametrize("is_reset", [True, False])
@virtual
async def test_a_reader_learns_that_its_mailbox_is_gone(is_reset):
    owner = await owner_of(0)
    owner.has_mailbox = False
    if is_reset:
        owner.leased.on_reset()
    else:
        owner.leased.on_deleted(MAILBOX.topic)
    with pytest.raises(NoMailbox):
        await owner.fetch()
    with pytest.raises(NoMailbox):
        await owner.attach()


@virtual
async def test_a_deletion_that_overtakes_the_check_for_an_earlier_one_is_noticed():
    owner = await owner_of(0)

    async def exists(mailbox):
        if existed := owner.has_mailbox:
            owner.has_mailbox = False
            owner.leased.on_deleted(MAILBOX.topic)
        return existed

    owner.exists = exists
    owner.leased.on_deleted(MAILBOX.topic)
    with pytest.raises(NoMailbox):
        await owner.fetch()


@pytest.mark.parametrize("is_inherited", [True, False])
@virtual
async def test_only_a_message_that_may_have_crashed_a_node_waits_for_its_count(is_inherited):
    owner = await owner_of(1)
    deliveries = await owner.fetch()
    if not is_inherited:
        owner.storage.publish()
        owner.announce()
        deliveries = await owner.fetch()
    await owner.leased.begin(deliveries)
    assert owner.writes == ["save"] * is_inherited
    assert owner.storage.attempts == [Attempts(deliveries[0].position, 1, 1)]


async def after_crashes(crashes, limit=25):
    owner = await owner_of(3)
    owner.storage.attempts = [Attempts(one, crashes, crashes) for one in owner.storage.stored]
    return owner, [replace(one, limit=limit) for one in await owner.fetch()]


@pytest.mark.parametrize(
    ("crashes", "limit", "is_alone"),
    [(2, 25, False), (3, 25, True), (1, 3, False), (2, 3, True), (0, 1, False), (1, 1, True)],
)
@virtual
async def test_a_message_that_crashes_nodes_does_not_use_up_its_neighbour(crashes, limit, is_alone):
    owner, (first, second, third) = await after_crashes(crashes, limit)
    await owner.leased.begin([first])
    waiting = create_task(owner.leased.begin([second]))
    owner.leased.say([(third, Requeue())])
    await sleep(60)
    assert waiting.done() != is_alone
    owner.leased.say([(first, Done())])
    await waiting
    assert (2 not in owner.storage.stored) == is_alone


@virtual
async def test_a_turn_that_ends_while_it_waits_to_run_alone_blocks_no_other():
    owner, (first, second, third) = await after_crashes(3)
    for _ in range(2):
        await owner.leased.begin([first])
    waiting = gather(owner.leased.begin([second]), owner.leased.begin([third]))
    await sleep(1)
    owner.leased.say([(second, Done()), (first, Done())])
    await waiting
    assert owner.storage.attempts == [Attempts(6, 4, 4)]


@pytest.mark.parametrize("is_requeued", [True, False])
@virtual
async def test_a_fetch_of_large_messages_is_bounded(is_requeued, monkeypatch):
    owner = await owner_of(4)
    if is_requeued:
        await owner.leased.settle([(one, Requeue()) for one in await owner.fetch()])
    monkeypatch.setattr(leased_reader, "MAX_FETCH_BYTES", 2)
    assert [list(counts(await owner.fetch())) for _ in range(2)] == [[2, 4], [6, 8]]


@pytest.mark.parametrize(
    ("before", "after", "fetched"), [(0, 0, [4]), (1, 0, [4, 6]), (0, 1, [4, 6])]
)
@virtual
async def test_a_nodes_own_message_saves_a_read_but_passes_no_other(before, after, fetched):
    owner = await owner_of(1)
    await owner.fetch()
    owner.reads.clear()
    fetching = create_task(owner.fetch())
    await sleep(0.5)
    own = [owner.storage.publish() for _ in range(before + 1 + after)][before]
    owner.leased.on_published(MAILBOX.topic, StoredMessage(own, "id", b""), own - 2)
    owner.announce()
    assert list(counts(await fetching)) == fetched
    assert len(owner.reads) == before + after


@virtual
async def test_a_nodes_own_message_does_not_pass_one_that_was_requeued():
    owner = await owner_of(1)
    (first,) = await owner.fetch()
    fetching = create_task(owner.fetch())
    await sleep(0.5)
    owner.leased.on_published(MAILBOX.topic, StoredMessage(owner.storage.publish(), "id", b""), 2)
    owner.announce()
    owner.leased.say([(first, Retry(0))])
    assert list(counts(await fetching)) == [2, 4]


@virtual
async def test_a_message_that_is_announced_and_gone_is_not_looked_for_without_end():
    owner = await owner_of(1)
    owner.leased.say([(one, Done()) for one in await owner.work()])
    owner.storage.history.append((10, ()))
    owner.announce()
    began = now()
    assert await owner.fetch(wait_s=600) == []
    assert sorted({round(at - began, 1) for at in owner.reads}) == [0, 0.1, 2.1, 17.1]


@pytest.mark.parametrize(("limit", "purges"), [(25, range(3, 6)), (1, [30])])
@virtual
async def test_a_busy_inbox_is_purged_once_a_second_and_a_last_attempt_at_once(limit, purges):
    owner = await owner_of(30)
    for one in await owner.work(30):
        owner.leased.say([(replace(one, limit=limit), Done())])
        await sleep(0.1)
    await sleep(1)
    assert owner.writes.count("remove") in purges
    assert owner.storage.stored == ()


@virtual
async def test_a_listing_counts_no_settled_message_and_none_of_another_group():
    owner = await owner_of(6)
    first, *_ = await owner.work(3)
    owner.leased.say([(first, Done())])
    states = map(owner.leased.get(MAILBOX).state, (6, 1))
    assert [(one.waiting, one.in_flight) for one in states] == [(3, 2), (0, 1)]
    assert owner.leased.get(Mailbox(MAILBOX.topic, "other")) is None


@virtual
async def test_each_verdict_goes_to_its_own_kind_of_mailbox():
    (one,) = await (await owner_of(1)).fetch()
    leased, shared = [(one, Done())], [(replace(one, receipt="1"), Done())]
    assert leased_mailbox.split_leased(shared + leased) == (leased, shared)


def test_the_purges_of_busy_seats_are_spread_over_the_second():
    boxes = [Mailbox(f"seat-{n}", "") for n in range(40)]
    times = {box: leased_remover._next_purge(box, 100, 1) for box in boxes}
    assert {int(at * 4) for at in times.values()} == {400, 401, 402, 403}
    for box, at in times.items():
        for late_s in (-0.001, 0.3):
            following = leased_remover._next_purge(box, at + late_s, 1)
            assert following == pytest.approx(at + 1, abs=0.002)


@pytest.mark.parametrize("has_read", [False, True])
@virtual
async def test_a_fetch_that_is_recalled_ends_at_once_and_strands_no_message(has_read):
    owner = await owner_of(1)
    owner.storage.latency_s = 1
    fetching = create_task(owner.fetch())
    await sleep(0.5)
    if has_read:
        await owner.attachment.reading
    owner.attachment.recall()
    recalled_at = now()
    assert (await fetching, now()) == ([], recalled_at)
    assert counts(await owner.fetch()) == {2: 1}


@virtual
async def test_a_deletion_that_is_under_way_does_not_reach_a_new_log():
    owner = await owner_of(1)
    owner.slow["remove"] = 2
    owner.leased.say([(one, Done()) for one in await owner.work()])
    await sleep(1)
    owner.leased.on_reset()
    await sleep(5)
    assert owner.storage.stored == (2,)


@pytest.mark.parametrize("is_own", [False, True])
@virtual
async def test_the_first_message_of_an_empty_mailbox_has_its_attempts_counted(is_own):
    owner = await owner_of(0)
    owner.storage.history.append((2, ()))
    owner.announce()
    working = create_task(owner.work())
    await sleep(0.5)
    assert owner.storage.claim == 0, "an empty mailbox costs no write"
    message = StoredMessage(owner.storage.publish(), "id", b"")
    if is_own:
        owner.leased.on_published(MAILBOX.topic, message, 0)
    owner.announce()
    await working
    assert owner.storage.attempts == [Attempts(4, 1, 1)]


@virtual
async def test_an_unused_mailbox_costs_no_request():
    owner = await owner_of(0)
    await owner.fetch()
    await owner.leased.release(owner.attachment)
    assert not owner.storage.requests


@pytest.mark.parametrize("is_own", [False, True])
@virtual
async def test_a_mailbox_that_is_made_again_delivers_nothing_that_was_deleted_with_it(is_own):
    owner = await owner_of(1)
    await owner.leased.settle([(one, Done() if is_own else Retry(5)) for one in await owner.work()])
    fetching = create_task(owner.fetch(wait_s=60))
    await sleep(1)
    if is_own:
        message = StoredMessage(owner.storage.publish(), "id", b"")
        owner.leased.on_published(MAILBOX.topic, message, 2)
        owner.announce()
    owner.storage.attempts = OwnerRecord(settled=[(1, 4)])
    owner.leased.on_deleted(MAILBOX.topic)
    assert (await fetching, owner.storage.stored) == ([], ())


@virtual
async def test_an_outage_is_waited_out_with_pauses_and_logged_once():
    owner = await owner_of(1)
    owner.storage.faults.update(read_fails=3, remove_fails=3)
    with capture_logs() as logged:
        await owner.leased.settle([(one, DEAD) for one in await owner.work()])
    assert [one["event"] for one in logged] == ["mailbox_read_failed", "removal_retried"]
    assert (now(), owner.storage.stored) == (pytest.approx(0.7, abs=0.01), ())


@virtual
async def test_a_replica_that_lags_delays_neither_a_new_message_nor_a_requeued_one():
    owner = await owner_of(1)
    await owner.fetch()
    owner.storage.lag = 1
    owner.storage.publish()
    owner.announce()
    await owner.leased.settle([(one, Requeue()) for one in await owner.fetch()])
    owner.reads.clear()
    assert (counts(await owner.fetch()), owner.reads) == ({4: 2}, [0])


@pytest.mark.parametrize(("most", "max_bytes"), [(2, 99), (9, 2)])
@virtual
async def test_a_fetch_reads_no_more_of_a_backlog_than_it_hands_out(most, max_bytes, monkeypatch):
    monkeypatch.setattr(leased_reader, "MAX_FETCH_BYTES", max_bytes)
    owner = await owner_of(4)
    read, asked = owner.read, []

    def read_one(mailbox, after, most, **options):
        asked.append(most)
        return read(mailbox, after, 1, **options)

    owner.read = read_one
    assert (list(counts(await owner.fetch(most))), asked) == ([2, 4], [most, most - 1])


@virtual
async def test_a_message_that_is_announced_after_the_takeover_still_counts_as_inherited():
    owner = await owner_of(1)
    owner.storage.publish()
    owner.storage.publish()
    owner.storage.history.append((6, (2, 6)))
    await owner.fetch(1)
    owner.announce()
    owner.storage.lag = 1
    await owner.leased.begin(deliveries := await owner.fetch())
    assert (counts(deliveries), owner.writes) == ({6: 1}, ["save"])


@virtual
async def test_a_dead_letter_does_not_wait_for_the_next_purge():
    owner = await owner_of(4)
    first, second, *rest = await owner.work()
    for one in (first, second):
        owner.leased.say([(one, Done())])
        await sleep(0.01)
    await owner.leased.settle([(replace(one, limit=1), DEAD) for one in rest])
    assert (now(), owner.storage.stored) == (pytest.approx(0.02), ())


@virtual
async def test_other_nodes_learn_of_a_deletion_behind_an_open_message():
    owner = await owner_of(3)
    _, second, third = await owner.work()
    for one in (second, third):
        owner.leased.say([(one, Done())])
        await sleep(2)
    assert (owner.storage.attempts, owner.writes) == ([Attempts(2, 1, 1)], ["remove"] * 2)


@virtual
async def test_a_client_that_has_stopped_is_not_asked_again_to_delete():
    owner = await owner_of(1)
    owner.remove = AsyncMock(side_effect=[NotLive(), None])
    await owner.leased.settle([(one, DEAD) for one in await owner.work()])
    assert owner.remove.await_count == 1


@virtual
async def test_a_consumer_that_restarts_does_not_get_the_message_of_its_running_turn():
    owner = await owner_of(2)
    await owner.fetch(0)
    await owner.leased.release(owner.attachment)
    assert counts(await (await owner.attach()).fetch()) == {4: 1}
    with pytest.raises(RuntimeError, match="one at a time"):
        await gather(owner.fetch(), owner.fetch())


@virtual
async def test_a_release_makes_up_for_a_count_that_was_lost():
    owner = await owner_of(1)
    owner.storage.faults["send_lost"] = 1
    owner.leased.say([(one, Retry(5)) for one in await owner.work()])
    await owner.leased.release(owner.attachment)
    assert owner.storage.attempts == [Attempts(2, 1, 0, 5)]


@virtual
async def test_a_turn_that_outlives_its_lease_writes_nothing():
    owner = await owner_of(1)
    (one,) = await owner.work()
    owner.leased.abandon(owner.attachment)
    await owner.leased.begin([one])
    await owner.leased.settle([(one, Done())])
    assert owner.writes == []


@virtual
async def test_a_fetch_that_is_cancelled_during_its_read_strands_no_message():
    owner = await owner_of(1)
    owner.storage.latency_s = 1
    with pytest.raises(TimeoutError):
        await wait_for(owner.fetch(), 0.5)
    await sleep(10)
    assert (list(owner.reads), counts(await owner.fetch())) == ([], {2: 1})


@virtual
async def test_a_deletion_that_outlasts_the_release_writes_no_further_record():
    owner = await owner_of(2)
    _, second = await owner.work()
    owner.slow["remove"] = 10
    owner.leased.say([(second, Done())])
    await owner.leased.release(owner.attachment)
    owner.storage.attempts = "of the next owner"
    await sleep(20)
    assert (owner.storage.stored, owner.storage.attempts) == ((2,), "of the next owner")


def test_overdue_retries_and_new_messages_take_turns():
    order = MailboxOrder()
    order.scanned(0, [1, 2, 3, 4, 5])
    for position in (1, 2):
        order.hand_out(position, 0)
        order.retry(position, due=position)
    for periods, position in [(0.5, 3), (1.25, 1), (2, 4), (2.25, 2)]:
        assert order.next(1, periods * OVERDUE_S) == [position]
        order.hand_out(position, periods * OVERDUE_S)


def test_the_next_owner_inherits_the_rest_of_a_delay_and_never_less_than_none():
    order = MailboxOrder()
    order.scanned(0, [1])
    order.hand_out(1, 0)
    order.retry(1, due=5)
    assert order.record(3) == [Attempts(1, 1, 0, 2)]
    assert order.record(9) == [Attempts(1, 1, 0, 0)]


@virtual
async def test_a_pull_is_unsubscribed_only_when_no_message_can_be_on_its_way():
    pull = pulls.Pull.__new__(pulls.Pull)
    pull._unsafe_until, pull._ended_at_server = time.monotonic() + 3600, asyncio.Event()
    pull._accepts_leaves, pull._subscriber = True, None
    leaving = asyncio.create_task(pull._unsubscribe())
    await asyncio.sleep(1)
    assert not leaving.done()
    pull._ended_at_server.set()
    await leaving
