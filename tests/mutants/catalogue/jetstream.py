"""Faults of shared mailboxes on JetStream: pulls, verdicts, dead letters and reclaims."""

from collections.abc import Callable, Sequence
from typing import Any

import msgspec

from actors.delivery import MAX_DELIVERIES, Dead, Delivery, Mailbox, Requeue
from actors.ports import Attachment
from crewlet.broker.jetstream import client as jetstream
from crewlet.broker.jetstream import dead_letters, receipts, settle
from crewlet.broker.jetstream import pull as pulls
from crewlet.broker.jetstream import streams as topology
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.dead_letters import DeadLetters
from crewlet.broker.jetstream.pull import Pull
from crewlet.broker.jetstream.settle import Settler
from crewlet.broker.jetstream.shared_mailboxes import Mailboxes
from tests.mutants.catalogue.cases import jetstream as client
from tests.mutants.catalogue.cases import real
from tests.mutants.mutant import Patches, Tier

TIER = Tier("jetstream")


@TIER.fault(client("pull.py::test_requeues_are_confirmed_before_the_next_fetch"), lines=(39,))
def unconfirmed_nak(patch: Patches) -> None:
    """A requeue is not confirmed, so the next pull overtakes it."""

    async def said(settler: Settler, delivery: Delivery, payload: bytes) -> None:
        settler._connection.send(delivery.receipt, payload)

    patch.set(Settler, "_send_and_confirm", said)


@TIER.fault(
    client("client.py::test_a_dead_letter_is_out_of_the_mailbox_only_when_it_is_stored[shared]"),
    lines=(43,),
)
def jetstream_dead_letter_without_term(patch: Patches) -> None:
    """A dead letter is stored, but its message stays in flight and is given up again."""
    settled = Settler.settle

    async def stored_only(settler: Settler, delivery: Delivery, verdict: Any) -> None:
        if isinstance(verdict, Dead):
            await settler._dead_letters.store(delivery, verdict.reason)
        else:
            await settled(settler, delivery, verdict)

    patch.set(Settler, "settle", stored_only)


@TIER.fault(
    client("client.py::test_a_dead_letter_is_out_of_the_mailbox_only_when_it_is_stored[shared]"),
    lines=(43,),
)
def dead_letter_after_term(patch: Patches) -> None:
    """The message is removed before its dead letter is stored, so a crash in between loses it."""
    settled = Settler.settle

    async def out_first(settler: Settler, delivery: Delivery, verdict: Any) -> None:
        if isinstance(verdict, Dead):
            await settler._send_and_confirm(delivery, settle._TERM)
        await settled(settler, delivery, verdict)

    patch.set(Settler, "settle", out_first)


@TIER.fault(real("given_up_twice_it_is_stored_once"), lines=(43,))
def dead_letter_is_stored_on_each_try(patch: Patches) -> None:
    """A dead letter whose settlement is tried again is stored twice."""
    headers = dead_letters._headers
    tries: list[str] = []

    def fresh(delivery: Delivery, reason: str) -> dict[str, str]:
        made = headers(delivery, reason)
        tries.append(reason)
        return {**made, dead_letters.ID_HEADER: f"{made[dead_letters.ID_HEADER]}-{len(tries)}"}

    patch.set(dead_letters, "_headers", fresh)


@TIER.fault(real("a_cancelled_fetch_strands_nothing"), lines=(34, 35))
def cancelled_fetch_is_not_unsubscribed(patch: Patches) -> None:
    """The pull of a cancelled fetch stays at the server, and its messages are never read."""

    async def leak(
        broker: JetStreamBroker, attachment: Attachment, most: int, wait_s: float
    ) -> Sequence[Delivery]:
        pull = jetstream._as_pull(attachment)
        try:
            return await pull.fetch(most, wait_s)
        except BaseException:
            subscriber, pull._subscriber = pull._subscriber, None
            pull.leftovers()
            if subscriber is not None:
                subscriber.deliver = lambda message: None
            raise

    patch.set(JetStreamBroker, "fetch", leak)


@TIER.fault(real("a_release_that_races_mail_hands_it_back_in_order"), lines=(35, 67))
def release_keeps_the_pull(patch: Patches) -> None:
    """The pull of a released attachment stays at the server and takes new messages."""

    async def forget(broker: JetStreamBroker, attachment: Attachment) -> None:
        pull = jetstream._as_pull(attachment)
        pull.released = True
        broker._pulls.discard(pull)

    patch.set(JetStreamBroker, "release", forget)


@TIER.fault(client("pull.py::test_a_release_requeues_the_message_on_its_way"), lines=(35, 83))
def release_orphans_arriving_messages(patch: Patches) -> None:
    """Messages on their way to a released attachment stay in flight for 30 minutes."""

    async def end(broker: JetStreamBroker, pull: Pull) -> None:
        await pull.end_at_server()
        pull.leftovers()

    patch.set(JetStreamBroker, "_hand_back", end)


@TIER.fault(client("pull.py::test_a_release_requeues_the_message_on_its_way"), lines=(34, 35))
def pull_ends_without_a_barrier(patch: Patches) -> None:
    """A pull is unsubscribed without a barrier, so messages on their way are stranded."""

    async def at_once(pull: Pull) -> None:
        subscriber, pull._subscriber = pull._subscriber, None
        if subscriber is not None:
            pull._connection.drop(subscriber)

    patch.set(Pull, "_unsubscribe", at_once)


@TIER.fault(real("the_broker_bounds_deliveries_above_the_budget"), lines=(43,))
def max_deliver_equals_delivery_limit(patch: Patches) -> None:
    """The server gives up at the 25th delivery, before the client can store a dead letter."""
    patch.set(topology, "MAX_DELIVER", MAX_DELIVERIES)


@TIER.fault(real("reclaim_hands_back_in_order_and_with_counts"), lines=(54,))
def jetstream_reclaims_backwards(patch: Patches) -> None:
    """A dead reader's messages are requeued newest first, and so redelivered in that order."""
    reclaim = Mailboxes.reclaim

    async def backwards(
        boxes: Mailboxes, mailbox: Mailbox, verdict_for: Callable[[int], bytes | None]
    ) -> int:
        out: list[int] = []
        await reclaim(boxes, mailbox, out.append)  # type: ignore[arg-type]
        for last in reversed(out):
            await reclaim(
                boxes, mailbox, lambda at, last=last: verdict_for(at) if at == last else None
            )
        return len(out)

    patch.set(Mailboxes, "reclaim", backwards)


@TIER.fault(real("a_hand_back_is_confirmed_at_the_head"), lines=(54, 57))
def count_is_read_from_the_wrong_field(patch: Patches) -> None:
    """The count is read from the wrong field of the ack subject, so it is too high."""
    read = receipts.read

    def wrong(subject: str) -> Any:
        found = read(subject)
        return found and msgspec.structs.replace(found, count=found.turn)

    patch.set(receipts, "read", wrong)


@TIER.fault(real("a_message_that_the_broker_gave_up_on_becomes_one_dead_letter"), lines=(43,))
def jetstream_sweep_is_missing(patch: Patches) -> None:
    """A message that the server gave up on stays in its stream and is never reported."""

    async def nothing(api: Any, mailbox: Mailbox, info: Any) -> Sequence[Delivery]:
        return []

    patch.set(jetstream, "stuck", nothing)


@TIER.fault(real("nothing_is_pushed_ahead_of_a_fetch"), lines=(34, 35))
def pull_asks_for_more(patch: Patches) -> None:
    """A pull asks for more messages than its reader wants."""
    request = Pull._request

    def greedy(pull: Pull, expiry_s: float) -> bytes:
        asked = msgspec.json.decode(request(pull, expiry_s))
        return msgspec.json.encode({**asked, "batch": asked["batch"] + 5})

    patch.set(Pull, "_request", greedy)


@TIER.fault(real("a_repeated_message_id_is_stored_once"), lines=(48,))
def publish_has_no_id(patch: Patches) -> None:
    """A publish has no id, so its repeat is stored as a second message."""
    publish = JetStreamBroker.publish

    async def anonymous(
        broker: JetStreamBroker, topic: str, body: bytes, *, message_id: str, within_s: float = 5.0
    ) -> Any:
        return await publish(broker, topic, body, message_id="")

    patch.set(JetStreamBroker, "publish", anonymous)


@TIER.fault(real("a_hand_back_is_confirmed_at_the_head"), lines=(39, 41))
def requeue_goes_behind(patch: Patches) -> None:
    """A requeue is sent with a delay, so newer messages overtake it."""
    settled = Settler.settle

    async def later(settler: Settler, delivery: Delivery, verdict: Any) -> None:
        if isinstance(verdict, Requeue):
            await settler._send_and_confirm(delivery, settle._later(0.2))
        else:
            await settled(settler, delivery, verdict)

    patch.set(Settler, "settle", later)


@TIER.fault(
    client("client.py::test_two_groups_make_two_dead_letters_of_one_message"), lines=(23, 43)
)
def dead_letter_id_ignores_the_group(patch: Patches) -> None:
    """A message that two groups give up on becomes only one dead letter."""
    patch.set(DeadLetters, "store", _by_position)


async def _by_position(store: DeadLetters, delivery: Delivery, reason: str) -> None:
    headers = {**dead_letters._headers(delivery, reason)}
    headers[dead_letters.ID_HEADER] = f"dead-{delivery.position}"
    topic = dead_letters.topics.dead_letter(delivery.mailbox)
    await store._api.ask(topic, delivery.body, headers=headers, wait_s=dead_letters.STORE_TIMEOUT_S)


@TIER.fault(
    "tests/testing/conformance/test_cluster_real.py"
    "::test_a_reader_that_stops_gets_a_delivery_that_waits_for_its_majority",
    lines=(404,),
)
def a_replicated_pull_is_unsubscribed(patch: Patches) -> None:
    """A delivery that waits for its majority goes to a reader that has gone."""
    patch.set(pulls, "MAX_BRIEF_PULLS", 0)
