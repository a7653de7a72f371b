"""What wakes add to a node: changes on the state logs reach seats and people.

A wake is the notification of a seat about a change of an item or a page.
"""

from functools import partial
from typing import Final

from actors.fleet.lease import WORKER
from crewlet.features.approvals.notify import Notifier
from crewlet.features.work.wakes.people import PeopleNotices
from crewlet.features.work.wakes.singleton import WakeSingleton
from crewlet.framework.feature import Host, Parts, Singleton
from crewlet.storage.statelog.position import Position
from crewlet.turns.contract.turn import Turn
from crewlet.turns.hooks import TurnHooks

SINGLETON: Final = f"{WORKER}wakes"


async def setup(host: Host) -> Parts:
    async def raise_floors(turn: Turn) -> Turn:
        """Make this node's later reads wait until its copy has the changes that woke the turn."""
        for event in turn.events:
            if event.trigger_position:
                host.state_logs.raise_floor(Position.parse(event.trigger_position))
        return turn

    notices = PeopleNotices(host.company, host.use(Notifier), host.store)
    leave = partial(host.fleet.hand_off, SINGLETON)
    wakes = WakeSingleton(
        host.state_logs, host.company, host.queue, host.store, notices.keep, leave
    )
    wakes.tasks.append(Singleton("people-notices", notices.run))
    return Parts(
        hooks=TurnHooks(prepare=(raise_floors,)),
        singletons=(Singleton("wakes", partial(wakes.run, host.chores), reads_logs=True),),
        provides=(wakes,),
        retained=wakes.read_retained,
    )
