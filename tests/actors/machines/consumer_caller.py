"""A correct caller of the consumer machine: it carries out every effect and checks the rules.

It tracks holds from the inputs alone, so its checks do not depend on the machine's own state.
"""

from collections import Counter
from collections.abc import Sequence

from actors.delivery import (
    MAX_DELIVERIES,
    Ack,
    BatchOptions,
    Dead,
    Defer,
    Delivery,
    Done,
    Mailbox,
    Outcome,
    PartialOutcome,
    Partition,
    ReceivedMessage,
    Requeue,
    Verdict,
)
from actors.machines import signals
from actors.machines.batching import IDLE_WAIT_S, SUSPECT_AFTER_DELIVERIES, partitions
from actors.machines.consumer import RESUME, Consumer

BOX = Mailbox("seat.inbox", "seat")
SWIFT = BatchOptions(max_batch=20, linger_s=0.0)
SLOW = BatchOptions(max_batch=20, linger_s=5.0)
PROBE = signals.Pull(1, IDLE_WAIT_S)
"""The first pull of an attachment."""
FULL = signals.Pull(20, IDLE_WAIT_S)
"""The first pull of any later batch."""


def received(
    position: int, key: str = "a", *, at: float | None = None, count: int | None = 1
) -> ReceivedMessage:
    """The message at `position`, of the conversation `key`; `at` is its timestamp."""
    delivery = Delivery(BOX, b"", count, position, receipt=f"{position}/{count}")
    return ReceivedMessage(delivery, f"e{position}", key, at, event=None)


def positions(verdicts: Sequence[tuple[Delivery, Verdict]]) -> list[int]:
    return [delivery.position for delivery, _ in verdicts]


class Caller:
    """Steps a consumer and remembers what is outstanding, delivered, and settled."""

    def __init__(self) -> None:
        self.consumer = Consumer()
        self.now = 0.0
        self.options = SWIFT
        self.pull: signals.Pull | None = None
        self.recalled = False
        self.run: signals.Run | None = None
        self.abandoned: list[int] = []
        self.unsettled = 0
        self.timers: dict[str, float] = {}
        self.delivered: list[Delivery] = []
        self.verdicts: dict[str, Verdict] = {}
        self.attaches = self.releases = 0
        self.ran: list[Partition] = []
        self.effects: list[signals.Effect] = []
        self._quiesced = self._deferred = self._paused = self._attached = False
        self._draining = self._probing = False
        self._holds: set[str] = set()
        self._cap = 1
        self._collected: list[ReceivedMessage] = []
        self._batch: list[ReceivedMessage] = []
        self._spoiled: list[Delivery] = []

    @property
    def is_stopped(self) -> bool:
        return (
            not self._attached
            or self._quiesced
            or self._deferred
            or self._paused
            or bool(self._holds)
        )

    @property
    def unanswered(self) -> list[Delivery]:
        """The deliveries that have no verdict yet."""
        return [one for one in self.delivered if one.receipt not in self.verdicts]

    # -- inputs -----------------------------------------------------------------------

    def step(self, given: signals.Input) -> list[signals.Effect]:
        self.effects = self.consumer.step(given)
        self._note(given)
        for effect in self.effects:
            self._carry_out(effect)
        return self.effects

    def attach(self, options: BatchOptions | None = None) -> list[signals.Effect]:
        self.options = options or self.options
        self.attaches += 1
        return self.step(signals.Attached(self.options))

    def probed(self, *messages: ReceivedMessage, options: BatchOptions | None = None) -> None:
        """Attach and deliver these messages. The first one answers the probe."""
        self.attach(options)
        self.pulled(messages[0])
        if self.pull is not None:
            self.pulled(*messages[1:])

    def pulled(
        self, *messages: ReceivedMessage, spoiled: Sequence[Delivery] = ()
    ) -> list[signals.Effect]:
        assert self.pull is not None
        self.pull, self.recalled = None, False
        if not self._collected:
            self._cap = self.options.cap
        sound = [one for one in messages if (one.delivery.count or 1) <= MAX_DELIVERIES]
        self._collected += sound
        if sound and not self.is_stopped:
            self._probing = self._probing and any(
                (one.delivery.count or 1) > SUSPECT_AFTER_DELIVERIES for one in self._collected
            )
        self.delivered += [one.delivery for one in messages]
        self._spoiled += spoiled
        return self.step(signals.Pulled(messages, self.now, self.options, tuple(spoiled)))

    def pull_failed(self) -> list[signals.Effect]:
        assert self.pull is not None
        self.pull, self.recalled = None, False
        return self.step(signals.PullFailed())

    def ended(self, outcome: Outcome | PartialOutcome | None = None) -> list[signals.Effect]:
        assert self.run is not None
        number, self.run = self.run.number, None
        return self.step(signals.Ended(number, outcome or Ack()))

    def settled(self) -> list[signals.Effect]:
        assert self.unsettled
        self.unsettled -= 1
        return self.step(signals.Settled())

    def fired(self, timer: str) -> list[signals.Effect]:
        del self.timers[timer]
        return self.step(signals.Fired(timer))

    def quiet(self, outcome: Outcome | None = None) -> None:
        """Answer everything outstanding. A pull is answered only if it was recalled."""
        while self.unsettled or self.run or (self.pull and self.recalled):
            if self.unsettled:
                self.settled()
            elif self.run:
                self.ended(outcome)
            else:
                self.pulled()

    # -- the caller's model -----------------------------------------------------------

    def _note(self, given: signals.Input) -> None:
        match given:
            case signals.Attached():
                self._attached, self._quiesced, self._deferred = True, False, False
                self._probing = True
                if not self._collected:
                    self._cap = self.options.cap
            case signals.Quiesce():
                self._quiesced = self._quiesced or self._attached
            case signals.Unquiesce():
                self._quiesced = self._deferred = False
            case signals.Hold(name=name):
                self._holds.add(name)
            case signals.Lift(name=name) if name in self._holds:
                self._holds.remove(name)
                self._deferred = False
            case signals.Pause():
                self._paused = True
            case signals.Drain():
                self._paused = self._draining = True
            case signals.Detach() if self._attached:
                self._attached = self._deferred = False
                self._holds.clear()
            case signals.Fired(timer=timer) if timer == RESUME:
                self._deferred = False
            case signals.Ended(number=number, outcome=outcome) if number not in self.abandoned:
                rest = outcome.rest if isinstance(outcome, PartialOutcome) else outcome
                if isinstance(rest, Defer):
                    self._deferred = self._attached

    def _carry_out(self, effect: signals.Effect) -> None:
        match effect:
            case signals.Pull(most=most, wait_s=wait_s):
                assert self.pull is None, "one pull at a time"
                assert not self.is_stopped, "a stopped consumer does not fetch"
                assert self.run is None, "nothing is fetched while a handler runs"
                assert not self.unsettled, "requeues come before the next pull"
                if self._collected:
                    assert most + len(self._collected) == self._cap
                    assert wait_s <= self.options.window_s
                else:
                    assert (most, wait_s) == (1 if self._probing else self._cap, IDLE_WAIT_S)
                self.pull = effect
            case signals.Recall():
                assert self.pull is not None and not self.recalled, "one recall a pull"
                self.recalled = True
            case signals.Run(partition=partition):
                assert not self.is_stopped, "a stopped consumer starts no handler"
                assert self.run is None, "one handler at a time"
                assert not self.unsettled, "nothing starts before requeues are confirmed"
                assert {one.key for one in partition.messages} == {partition.key}
                self._begin_batch()
                assert set(partition.messages) <= set(self._batch)
                self._known([one.delivery for one in partition.messages])
                self.run = effect
                self.ran.append(partition)
            case signals.Abandon(number=number):
                assert self.run is not None and self.run.number == number
                self.abandoned.append(number)
                self.run = None
            case signals.Settle(verdicts=verdicts, confirmed=confirmed):
                self._known([delivery for delivery, _ in verdicts])
                self._in_order(positions([(d, v) for d, v in verdicts if v != Done()]))
                assert confirmed == any(isinstance(v, Requeue | Dead) for _, v in verdicts)
                self.verdicts.update({d.receipt: verdict for d, verdict in verdicts})
                self.unsettled += confirmed
                back = {delivery.receipt for delivery, _ in verdicts}
                self._collected = [o for o in self._collected if o.delivery.receipt not in back]
            case signals.Release():
                self.releases += 1
                self._attached = self._attached and not self._draining
                assert not self._attached and self.pull is None
                assert not self.unsettled, "a release comes after the requeues"
                assert self.releases == self.attaches, "one release for each attachment"
            case signals.StartTimer(name=name, after_s=after_s):
                self.timers[name] = after_s
            case signals.StopTimer(name=name):
                del self.timers[name]
            case signals.Discard(verdicts=verdicts):
                for delivery, verdict in verdicts:
                    if delivery in self._spoiled:
                        assert verdict == Done()
                    else:
                        assert (delivery.count or 0) > MAX_DELIVERIES and isinstance(verdict, Dead)
                        self._known([delivery])
                        self.verdicts[delivery.receipt] = verdict

    def _known(self, deliveries: Sequence[Delivery]) -> None:
        receipts = Counter(delivery.receipt for delivery in deliveries)
        assert receipts, "an empty effect"
        unanswered = {delivery.receipt for delivery in self.unanswered}
        for receipt, times in receipts.items():
            assert times == 1 and receipt in unanswered, f"{receipt} was settled or never came"

    def _begin_batch(self) -> None:
        """Start the next batch, of at most the cap, once the previous one is settled."""
        if all(one.delivery.receipt in self.verdicts for one in self._batch):
            self._batch = self._collected[: self._cap]
            self._collected = self._collected[self._cap :]

    def _in_order(self, settled: list[int]) -> None:
        """Check that messages settled together are in partition order, the current batch first."""
        parts = [*partitions(self._batch), *partitions(self._collected)]
        order = [one.delivery.position for part in parts for one in part.messages]
        assert settled == [position for position in order if position in settled]
