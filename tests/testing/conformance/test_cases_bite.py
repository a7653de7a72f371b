"""Checks that the conformance cases can fail, by running them on a broken in-memory broker.

Each planted fault is one that a broker's author could make. The case named with it must catch it.
"""

from collections.abc import Callable, Container, Mapping
from typing import Any

import pytest

from actors.fleet.lease import Fence
from actors.ports import Receipt
from crewlet.broker import request_server
from crewlet.broker.coordination.store import LEASES, Bucket, Conflict
from crewlet.broker.memory import MemoryBroker
from crewlet.broker.memory import client as memory_client
from crewlet.broker.memory import log as memory_log
from crewlet.broker.memory import mailbox as memory_mailbox
from crewlet.broker.memory import server as memory_server
from crewlet.broker.memory import store as memory_store
from crewlet.broker.memory.attachment import MemoryAttachment
from crewlet.broker.memory.broadcast import MemoryBroadcasts
from crewlet.broker.memory.client import MemoryClient
from crewlet.broker.memory.mailbox import MemoryMailbox
from crewlet.broker.memory.requests import MemoryRequestReply, MemoryServed
from crewlet.broker.memory.store import MemoryBucket, MemoryStore, MemoryWatch
from crewlet.broker.request_server import ReplyCollector
from crewlet.testing.conformance import broker_cases, leased_cases, store_cases
from tests.testing.conformance import memory_run

CASES = {case.name: case for case in (*broker_cases, *leased_cases, *store_cases)}
Plant = Callable[[pytest.MonkeyPatch], None]


def _replace(owner: Any, name: str, value: Any) -> Plant:
    return lambda patch: patch.setattr(owner, name, value)


def _hand_back_behind(box: MemoryMailbox, position: int) -> None:
    box.retry(position, 0.01)


def _retry_at_once(box: MemoryMailbox, position: int, delay_s: float) -> None:
    box.hand_back(position)


def _free_hand_back(box: MemoryMailbox, position: int) -> None:
    box._unsettled[position].count -= 1
    _hand_back(box, position)


def _reclaim_backwards(box: MemoryMailbox, spared: Container[int]) -> int:
    held = sorted(box._unsettled, reverse=True)
    for position in held:
        box._requeue(position)
    return len(held)


def _bury_without_end(broker: MemoryBroker, delivery: Any, reason: str) -> None:
    broker._log.of(memory_server.topics.dead_letter(delivery.mailbox))._seen.clear()
    _bury(broker, delivery, reason)


def _publish_into_one(broker: MemoryBroker, topic: str, body: bytes, message_id: str) -> Receipt:
    boxes = broker._mailboxes.get(topic, {})
    kept = dict(list(boxes.items())[:1])
    broker._mailboxes[topic] = kept
    try:
        return _publish(broker, topic, body, message_id)
    finally:
        broker._mailboxes[topic] = boxes


def _tell_inline(broadcast: MemoryBroadcasts, topic: str, body: bytes) -> None:
    for one in broadcast._subscriptions:
        if memory_server.matches(one.pattern, topic):
            one._handler(topic, body)


async def _update_blindly(
    store: MemoryStore, bucket: Bucket, key: str, value: bytes, revision: int
) -> int:
    return await store.put(bucket, key, value)


async def _create_blindly(store: MemoryStore, bucket: Bucket, key: str, value: bytes) -> int:
    return await store.put(bucket, key, value)


def _age_from_the_first_write(shelf: MemoryBucket, key: str, value: bytes, age_s=None) -> int:
    since = shelf._entries.get(key)
    revision = _write(shelf, key, value, age_s)
    if since is not None:
        shelf._entries[key] = (shelf._entries[key][0], since[1])
    return revision


async def _record_unfenced(
    store: MemoryStore, bucket: Bucket, rows: Mapping[str, bytes], fence: Fence
) -> None:
    held = await store.put(LEASES, "seat.any", b"")
    await _record(store, bucket, rows, Fence("seat:any", 1, held))


async def _record_what_is_missing(
    store: MemoryStore, bucket: Bucket, rows: Mapping[str, bytes], fence: Fence
) -> None:
    try:
        await _record(store, bucket, rows, fence)
    except Conflict as conflict:
        left = {key: value for key, value in rows.items() if key not in conflict.keys}
        if left:
            await _record(store, bucket, left, fence)
        raise


async def _record_over(
    store: MemoryStore, bucket: Bucket, rows: Mapping[str, bytes], fence: Fence
) -> None:
    for key, value in rows.items():
        await store.put(bucket, key, value)


def _pump_backwards(watch: MemoryWatch) -> None:
    watch._queue.reverse()
    _pump(watch)


def _serve_alone(questions: MemoryRequestReply, subject: str, answer: Any) -> MemoryServed:
    served = _serve(questions, subject, answer)
    del questions._served[1:]
    return served


async def _close_at_once(served: MemoryServed) -> None:
    served.end()


async def _never_close(served: MemoryServed) -> None:
    pass


async def _ask_by_mail(
    client: MemoryClient, subject: str, body: bytes, *, wanted: int, within_s: float
) -> Any:
    client._broker.publish(subject, body, "")
    return await _ask(client, subject, body, wanted=wanted, within_s=within_s)


def _sweep_everything(box: MemoryMailbox) -> Any:
    return [box._delivery(held) for _, held in sorted(box._unsettled.items())]


_serve, _ask, _stuck = MemoryRequestReply.serve, MemoryClient.ask, MemoryMailbox.stuck
_write, _record, _pump = MemoryBucket.write, MemoryStore.record, MemoryWatch._deliver_queued
_hand_back, _bury, _publish = MemoryMailbox.hand_back, MemoryBroker.bury, MemoryBroker.publish

PLANTS: dict[str, tuple[Plant, str]] = {
    "a requeue goes behind": (
        _replace(MemoryMailbox, "hand_back", _hand_back_behind),
        "a_hand_back_is_confirmed_at_the_head",
    ),
    "a requeue is not counted": (
        _replace(MemoryMailbox, "hand_back", _free_hand_back),
        "the_count_rises_by_one_and_outlives_the_client",
    ),
    "a retry comes back at once": (
        _replace(MemoryMailbox, "retry", _retry_at_once),
        "a_retry_goes_behind_waiting_mail_and_comes_back_on_time",
    ),
    "a cancelled fetch strands": (
        _replace(MemoryAttachment, "_give_back", lambda self, waiter: waiter.sent.clear()),
        "a_cancelled_fetch_strands_nothing",
    ),
    "a release strands": (
        _replace(MemoryAttachment, "_give_back", lambda self, waiter: waiter.sent.clear()),
        "a_release_that_races_mail_hands_it_back_in_order",
    ),
    "a recall is lost": (
        _replace(MemoryAttachment, "recall", lambda self: None),
        "a_recalled_fetch_ends_at_once_and_strands_nothing",
    ),
    "reclaim turns the order around": (
        _replace(MemoryMailbox, "reclaim", _reclaim_backwards),
        "reclaim_hands_back_in_order_and_with_counts",
    ),
    "the window is short": (
        _replace(memory_mailbox, "ACK_WINDOW_S", 60.0),
        "the_ack_window_is_thirty_minutes",
    ),
    "the broker's limit is the delivery limit": (
        _replace(memory_mailbox, "MAX_DELIVER", 25),
        "the_broker_bounds_deliveries_above_the_budget",
    ),
    "nothing bounds deliveries": (
        _replace(memory_mailbox, "MAX_DELIVER", 10**9),
        "the_broker_bounds_deliveries_above_the_budget",
    ),
    "the same id is stored twice": (
        _replace(memory_log.Namespace, "known", lambda self, message_id, now: None),
        "a_repeated_message_id_is_stored_once",
    ),
    "a dead letter is stored twice": (
        _replace(MemoryBroker, "bury", _bury_without_end),
        "given_up_twice_it_is_stored_once",
    ),
    "one group takes it all": (
        _replace(MemoryBroker, "publish", _publish_into_one),
        "each_group_gets_its_own_copy",
    ),
    "any size is taken": (
        _replace(memory_server, "MAX_EVENT_BYTES", 10**9),
        "an_oversized_publish_is_refused_and_leaves_nothing",
    ),
    "a stopped client works on": (
        _replace(MemoryClient, "_check_live", lambda self: None),
        "a_stopped_client_is_not_live_for_every_verb",
    ),
    "a pattern lets all through": (
        _replace(memory_server, "matches", lambda pattern, topic: True),
        "list_knows_every_mailbox_of_a_pattern",
    ),
    "every pattern is taken": (
        _replace(
            MemoryBroadcasts,
            "open",
            lambda self, pattern, handler: memory_client.MemorySubscription(self, pattern, handler),
        ),
        "a_pattern_over_every_namespace_is_refused",
    ),
    "a handler's failure reaches other subscribers": (
        _replace(MemoryBroadcasts, "tell", _tell_inline),
        "a_handler_that_raises_hurts_nobody",
    ),
    "revisions stand still": (
        _replace(MemoryBucket, "live", lambda self, key: None),
        "what_was_created_is_there",
    ),
    "an update asks for no revision": (
        _replace(MemoryStore, "update", _update_blindly),
        "of_racing_writers_one_wins",
    ),
    "a create asks for nothing": (
        _replace(MemoryStore, "create", _create_blindly),
        "creating_what_is_there_is_a_conflict",
    ),
    "age counts from the first write": (
        _replace(MemoryBucket, "write", _age_from_the_first_write),
        "a_value_outlives_its_last_write_by_the_age",
    ),
    "a prefix ends anywhere": (
        _replace(
            MemoryBucket, "begins_with", lambda self, prefix: [e for e, _ in self._entries.values()]
        ),
        "list_is_complete_and_by_key",
    ),
    "a completion shows no fence": (
        _replace(MemoryStore, "record", _record_unfenced),
        "a_stale_fence_is_refused_and_nothing_is_written",
    ),
    "a completion may come after the takeover": (
        _replace(MemoryStore, "record", _record_unfenced),
        "nothing_is_recorded_after_the_seat_changed_hands",
    ),
    "a completion is recorded in part": (
        _replace(MemoryStore, "record", _record_what_is_missing),
        "rows_that_are_there_stay_and_keep_the_others_out",
    ),
    "a completion overwrites another": (
        _replace(MemoryStore, "record", _record_over),
        "of_racing_completions_one_is_recorded",
    ),
    "a watch omits the initial rows": (
        _replace(MemoryWatch, "again", lambda self, entries: None),
        "a_watch_hears_what_is_there_then_what_is_written",
    ),
    "a watch reports in reverse": (
        _replace(MemoryWatch, "_deliver_queued", _pump_backwards),
        "a_watch_hears_what_is_there_then_what_is_written",
    ),
    "a watch omits deletions": (
        _replace(MemoryBucket, "remove", lambda self, key, age_s: self._entries.pop(key)),
        "a_watch_hears_what_is_there_then_what_is_written",
    ),
    "a closed watch keeps reporting": (
        _replace(MemoryWatch, "end", lambda self: None),
        "a_closed_watch_hears_nothing",
    ),
    "a watch ends with the first listener's fault": (
        _replace(MemoryWatch, "_deliver", lambda self, entry: self._listener(entry)),
        "a_listener_that_raises_is_told_the_next_all_the_same",
    ),
    "any key is taken": (
        _replace(memory_store, "checked_key", lambda key: key),
        "a_bad_key_is_refused_by_every_verb",
    ),
    "only the first responder is asked": (
        _replace(MemoryRequestReply, "serve", _serve_alone),
        "every_server_answers_across_clients",
    ),
    "answers come one after another": (
        _replace(request_server, "AT_A_TIME", 1),
        "a_slow_question_delays_no_other_of_its_server",
    ),
    "any number of answers at a time": (
        _replace(request_server, "AT_A_TIME", 10**9),
        "sixty_four_answers_at_a_time_and_the_rest_waits",
    ),
    "closing cancels replies in progress": (
        _replace(MemoryServed, "close", _close_at_once),
        "closing_waits_for_the_answers_under_way",
    ),
    "a closed server is asked": (
        _replace(MemoryServed, "close", _never_close),
        "a_closed_server_is_no_longer_asked",
    ),
    "a request is stored as a message": (
        _replace(MemoryClient, "ask", _ask_by_mail),
        "a_mailbox_of_the_same_name_neither_sees_nor_answers",
    ),
    "an asker waits out its time": (
        _replace(ReplyCollector, "end", lambda self: None),
        "an_asker_has_as_many_answers_as_it_wants_and_at_once",
    ),
    "the sweep takes messages in flight": (
        _replace(MemoryMailbox, "stuck", _sweep_everything),
        "nothing_is_swept_while_anything_is_in_flight",
    ),
    "the sweep finds nothing": (
        _replace(MemoryMailbox, "stuck", lambda self: []),
        "a_message_that_the_broker_gave_up_on_becomes_one_dead_letter",
    ),
    "the sweep turns the order around": (
        _replace(MemoryMailbox, "stuck", lambda self: _stuck(self)[::-1]),
        "several_are_swept_in_order_and_without_what_was_done",
    ),
    "reasons are cut to letters": (
        _replace(memory_server, "REASON_BYTES", 8),
        "a_dead_letter_keeps_body_reason_and_count",
    ),
}


@pytest.mark.filterwarnings("ignore")
@pytest.mark.parametrize("plant", PLANTS)
def test_the_case_detects_the_fault(plant: str, monkeypatch: pytest.MonkeyPatch) -> None:
    spoil, name = PLANTS[plant]
    memory_run.run(CASES[name])
    spoil(monkeypatch)
    with pytest.raises((AssertionError, LookupError, ValueError, TimeoutError, RuntimeError)):
        memory_run.run(CASES[name])
