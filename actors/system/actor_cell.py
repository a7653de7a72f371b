"""The lifecycle of an `Actor`: start, supervision of failures, restart and stop."""

import asyncio
from functools import partial
from typing import Final

from thespian.actors import ChildActorExited

from actors.system.address import Address
from actors.system.cell import ActorState, Cell
from actors.system.dispatcher import Dispatcher
from actors.system.messages import ChildFailed
from actors.system.pending import ChildNotice, PendingMessage
from actors.system.running_cell import NONE_YET, ActorHooks, RunningCell
from actors.system.supervision import Action, Intensity, Supervision
from actors.system.thespian_types import child_exited

EFFECT_GRACE_S: Final = 5.0
"""Seconds that a cancelled effect has to end before its actor stops waiting for it."""


class ActorCell(RunningCell):
    """The lifecycle of one actor.

    `rule` says what happens after a failure, and `intensity` counts the recent restarts. `grace` is
    the one pending timer: either the wait for cancelled effects, or the backoff before a restart.
    """

    __slots__ = ("args", "grace", "intensity", "rule")

    def __init__(
        self,
        base: Dispatcher,
        parent: Cell | None,
        cls: type[ActorHooks],
        args: tuple[object, ...],
        name: str,
        rule: Supervision,
    ) -> None:
        super().__init__(base, parent, cls, name)
        self.args = args
        self.rule = rule
        self.intensity: Intensity | None = None
        self.grace: asyncio.TimerHandle | None = None

    def register(self) -> None:
        """Register the child and schedule its start, once the spawning handler has returned."""
        if self.parent is not None:
            self.parent.adopt(self)
        self.base.signal(self.start)

    def start(self) -> None:
        """Construct an incarnation and run its `pre_start`. Runs as system work."""
        if self.state is not ActorState.STARTING and self.state is not ActorState.WAITING:
            return
        if self._run_as_handler(self._construct):
            self.run()

    def _construct(self) -> None:
        actor = self.cls.__new__(self.cls)
        actor._myRef = self
        self.actor = actor
        try:
            actor.__init__(*self.args)  # type: ignore[misc]
        except BaseException:
            self.actor = None
            raise
        actor.pre_start()

    def fail(self, reason: str) -> None:
        """Suspend the actor until supervision decides. A stop or restart in progress continues."""
        if self.state in (ActorState.RUNNING, ActorState.STARTING, ActorState.WAITING):
            started = self.state is ActorState.RUNNING
            self.open = False
            self.state = ActorState.FAILED
            self.base.signal(partial(self._supervise, reason, started))

    def _supervise(self, reason: str, started: bool) -> None:
        """Decide what to do about a failure, tell the parent, and do it.

        `started` is False if the actor failed while it was starting. It cannot be resumed then.
        """
        if self.state is not ActorState.FAILED:
            return
        rule = self.rule
        action: Action = rule.on_failure
        if action == "restart":
            if self.intensity is None:
                self.intensity = Intensity()
            if not self.intensity.admit(rule, self.base.loop.time()):
                action = rule.when_exceeded
                reason = f"restarted too often: {reason}"
        elif action == "resume" and not started:
            action = "stop"
        parent = self.parent
        if isinstance(parent, ActorCell) and ChildFailed in parent.table:
            notice = ChildFailed(self.address, self.name, reason, action)
            parent.enqueue(ChildNotice(parent, notice), self.address)
        if rule.scope == "all_for_one" and action in ("restart", "stop"):
            self._apply_to_siblings(action)
        self._apply(action, reason)

    def _apply_to_siblings(self, action: Action) -> None:
        siblings = self.parent.children if self.parent is not None else None
        for sibling in list((siblings or {}).values()):
            if sibling is not self and isinstance(sibling, ActorCell):
                sibling._apply(action, "sibling")

    def _apply(self, action: Action, reason: str) -> None:
        if action == "restart":
            self.restart(reason)
        elif action == "resume":
            self.run()
        else:
            parent = self.parent
            self.stop(reason)
            if action == "escalate" and parent is not None:
                parent.child_escalated(reason)

    def child_escalated(self, reason: str) -> None:
        self.fail(f"child failed: {reason}")

    def restart(self, reason: str) -> None:
        """Tear down this incarnation and start a new one after the backoff."""
        if self.state not in (ActorState.RUNNING, ActorState.FAILED):
            return
        self.reason = reason
        self.state = ActorState.RESTARTING
        self.open = False
        self.restarts += 1
        self.tear_down()

    def settle(self) -> None:
        """Continue the teardown. When a restart's teardown is complete, start the backoff."""
        super().settle()
        if self.state is ActorState.RESTARTING and not self.children and not self.effects:
            self.state = ActorState.WAITING
            intensity = self.intensity or Intensity()
            delay = intensity.backoff(self.rule, self.base.chance)
            self.grace = self.base.loop.call_later(delay, self.base.signal, self.start)

    def withdraw(self) -> None:
        for timer in self.timers.values():
            timer.withdraw()
        for watch in self.watches.values():
            watch.live = False
            watch.address.endpoint.unwatched_by(watch)
        self.timers = self.watches = NONE_YET
        if self.grace is not None:
            self.grace.cancel()
            self.grace = None

    def effects_stopped(self) -> bool:
        """Cancel the effects, once, and return True if none is left. Effects that outlast
        EFFECT_GRACE_S are abandoned."""
        if self.effects and self.grace is None:
            for effect in list(self.effects):
                if not effect.cancelled:  # a second cancellation would interrupt its clean-up
                    effect.cancel()
            self.grace = self.base.loop.call_later(EFFECT_GRACE_S, self._abandon_effects)
        return not self.effects

    def _abandon_effects(self) -> None:
        """Stop waiting for effects that ignored their cancellation, and discard their results."""
        self.base.log.error(
            "effects_abandoned", extra={"actor": str(self.address), "count": len(self.effects)}
        )
        self.effects = NONE_YET
        self.settle()

    def close(self) -> None:
        if self.grace is not None:
            self.grace.cancel()
            self.grace = None
        if self.actor is not None:
            self._run_as_handler(self.actor.post_stop)
            self.actor = None

    def drop_message(self, message: object, sender: Address) -> None:
        if not isinstance(message, PendingMessage):
            super().drop_message(message, sender)

    def child_gone(self, child: Cell) -> None:
        super().child_gone(child)
        if ChildActorExited in self.table and self.state is not ActorState.STOPPING:
            notice = ChildNotice(self, child_exited(child.address))
            self.enqueue(notice, self.base.system_address)
