"""Faults of the consumer's actors: in-flight messages, restarts and outcomes of turns."""

from collections.abc import Callable
from typing import Any

from actors import retry as patience
from actors.consumer import actor as mail
from actors.consumer import gateway
from actors.consumer.actor import ConsumerActor
from actors.consumer.gateway import Gateway
from actors.machines import consumer, signals
from actors.machines.consumer import Consumer, State
from actors.messages import ClearIncarnation, IncarnationCleared
from actors.ports import Attachment, BrokerError
from actors.system import Address
from tests.mutants.catalogue.cases import node, queue, runtime
from tests.mutants.mutant import Patches, Tier

TIER = Tier("gateway")


async def _nothing(*_: object) -> None:
    pass


@TIER.fault(queue("detach_keeps_the_mailbox_and_its_mail"), lines=(35, 67))
def detach_drops_the_pull(patch: Patches) -> None:
    """A detach leaves its pull open, and that pull receives the next message and drops it.

    Both defences are off: the state machine's recall and the gateway's release.
    """

    def drop(machine: Consumer, given: signals.Detach) -> None:
        if machine.state is not State.PULLING:
            Consumer._on_detach(machine, given)
            return
        machine.attached = False
        machine.holds.clear()
        machine._unbind()
        machine.state = State.DETACHED

    def forget(actor: Gateway, entry: Any) -> None:
        entry.releasing = True
        actor._start_effect("release", entry, _nothing())

    patch.item(consumer._ALWAYS, signals.Detach, drop)
    patch.set(Gateway, "_release", forget)


@TIER.fault(
    node("consumer.py::test_a_settlement_is_retried_until_the_broker_accepts_it"),
    queue("an_outcome_of_an_outage_is_not_lost"),
    lines=(50,),
)
def settlement_is_tried_once(patch: Patches) -> None:
    """A settlement that fails during a broker outage is never retried."""

    async def once(
        call: Callable[[], Any], what: str, wanted: Callable[[], bool] = patience.always
    ) -> Any:
        try:
            return await call()
        except BrokerError:
            return None

    patch.set(gateway, "retry_until_accepted", once)


@TIER.fault(
    runtime("restarts.py::test_a_crash_cancels_the_running_handler_and_its_messages_run_again"),
    lines=(42,),
)
def old_incarnation_is_not_cleared(patch: Patches) -> None:
    """A failed consumer restarts, and its earlier deliveries stay in flight for 30 minutes."""

    def at_once(actor: Gateway, request: ClearIncarnation, sender: Address) -> None:
        actor.tell(sender, IncarnationCleared(request.incarnation, request.owner or sender))

    patch.handler(Gateway, "on_clear", at_once)


@TIER.fault(
    runtime("restarts.py::test_only_the_incarnation_that_attaches_reclaims_the_routers_messages"),
    lines=(54, 133),
)
def dead_owner_is_not_reclaimed(patch: Patches) -> None:
    """The in-flight messages of a killed node return only when their ack window ends."""

    async def attach(actor: Gateway, request: Any) -> Attachment:
        return await actor._broker.attach(request.mailbox, request.epoch)

    patch.set(Gateway, "_attach", attach)


@TIER.fault(queue("detach_answers_while_an_outcome_waits_for_the_broker"), lines=(67,))
def detach_waits_for_the_broker(patch: Patches) -> None:
    """Releasing a seat blocks for as long as the broker is unavailable."""
    patch.set(mail, "DETACH_ANSWER_S", 1e6)


@TIER.fault(queue("handler_failure_triggers_redelivery"), lines=(45,))
def handler_exceptions_escape(patch: Patches) -> None:
    """A handler's exception is never reported, and the seat waits forever for the outcome."""
    on_ended = ConsumerActor.on_turn_ended

    def lost(actor: ConsumerActor, ended: Any, sender: Any) -> None:
        if not isinstance(ended.error, Exception):
            on_ended(actor, ended, sender)

    patch.handler(ConsumerActor, "on_turn_ended", lost)
