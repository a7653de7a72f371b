"""Faults of the seats' stream on JetStream: announcements, reused positions and copies."""

from datetime import datetime

from crewlet.broker.jetstream import receipts
from crewlet.broker.jetstream.seats import announcements
from crewlet.broker.jetstream.seats.announcements import Announcements
from crewlet.broker.jetstream.seats.stream import SeatStream
from crewlet.broker.jetstream.wire.subscription import NatsMessage, status
from tests.mutants.mutant import Patches, Tier

TIER = Tier("jetstream")

ANNOUNCEMENTS = "tests/broker/test_announcements.py::test_"
STREAM = "tests/broker/test_seat_stream.py::test_"


@TIER.fault(f"{ANNOUNCEMENTS}an_announcement_lost_between_two_others_is_repeated", lines=(287,))
def gap_in_announcements_is_ignored(patch: Patches) -> None:
    """The numbers of the announcer's deliveries are not compared."""
    deliver = Announcements._deliver

    def trusting(owner: Announcements, consumer: announcements._Consumer, message: NatsMessage):
        if receipt := receipts.read(message.reply):
            consumer.delivered = receipt.turn - 1
        deliver(owner, consumer, message)

    patch.set(Announcements, "_deliver", trusting)


@TIER.fault(f"{ANNOUNCEMENTS}a_lost_last_announcement_is_noticed_by_the_heartbeat", lines=(287,))
def heartbeat_is_not_compared(patch: Patches) -> None:
    """A heartbeat only shows that the announcer lives, so a lost last announcement stays lost."""
    on_status = Announcements._on_status

    def alive(owner: Announcements, consumer: announcements._Consumer, message: NatsMessage):
        if status(message) != "100":
            on_status(owner, consumer, message)

    patch.set(Announcements, "_on_status", alive)


@TIER.fault(f"{ANNOUNCEMENTS}a_silent_announcer_is_replaced", lines=(287,))
def silent_announcer_is_kept(patch: Patches) -> None:
    """The client keeps waiting for an announcer whose server has died."""
    patch.set(announcements, "SILENT_BEATS", 10**9)


@TIER.fault(f"{ANNOUNCEMENTS}announcements_lost_with_the_connection_are_repeated", lines=(287,))
def new_announcer_starts_at_the_end(patch: Patches) -> None:
    """A new announcer starts at the stream's end instead of the last position seen."""
    prepare = SeatStream._prepare

    async def at_the_end(stream: SeatStream, wait_s: float) -> None:
        await prepare(stream, wait_s)
        stream.announcements.cursor, _ = await stream.counts(">")

    patch.set(SeatStream, "_prepare", at_the_end)


@TIER.fault(f"{STREAM}positions_reused_after_a_lost_tail_are_delivered[regrown]", lines=(288,))
def only_a_shorter_stream_is_noticed(patch: Patches) -> None:
    """A lost tail goes unnoticed once other nodes have filled its positions again."""

    async def shorter(
        stream: SeatStream, known: int, newest: tuple[int, datetime], last: int
    ) -> bool:
        return last < known

    patch.set(SeatStream, "_lost_writes", shorter)
