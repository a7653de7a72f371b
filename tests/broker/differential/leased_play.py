"""Plays a script for one leased mailbox on one broker and records the answers.

After each step it also records how both clients list and peek the mailbox. Another group on the
same topic is read at the end. Positions are not compared: JetStream's markers take some.
"""

import asyncio

from actors.delivery import Mailbox, Retry
from crewlet import topics
from tests.broker.differential import leased_steps as steps
from tests.broker.differential.pace import Pace
from tests.broker.differential.worlds import World

DEADLINE_S = 30.0
"""A step that takes longer fails the script."""


class Player:
    """One run of a script. `prefix` separates its names from those of other runs on the server."""

    def __init__(self, world: World, pace: Pace, prefix: str) -> None:
        self.lines = []
        self._world = world
        self._prefix = prefix
        self._mailbox = topics.inbox_of(prefix)
        self._audit = Mailbox(self._mailbox.topic, "audit")
        self._clients = []
        self._seen = []  # (client, delivery)
        self._published = self._epoch = 0

    async def play(self, script) -> None:
        try:
            for number in range(steps.CLIENTS):
                self._clients.append(await self._start(number))
            for mailbox in (self._mailbox, self._audit):
                await self._clients[0].ensure(mailbox)
            await self._attach(0)
            for step in (*script, steps.Fetch(100, 0)):
                async with asyncio.timeout(DEADLINE_S):
                    answer = await _PLAYS[type(step)](self, step)
                    await self._world.catch_up(self._mailbox)
                    self.lines.append((step, answer, await self._views()))
            self.lines.append(("end", await self._dead_letters(), await self._audited()))
        finally:
            for mailbox in (self._audit, self._mailbox):
                await self._clients[0].delete(mailbox)
            for client in self._clients:
                await client.stop()

    async def _publish(self, step):
        for _ in range(step.messages):
            self._published += 1
            body = str(self._published)
            await self._clients[step.client].publish(
                self._mailbox.topic, body.encode(), message_id=f"{self._prefix}/{body}"
            )

    async def _fetch(self, step):
        taken = await self._owner.fetch(self._attachment, step.most, 0.0)
        if self._inherits:  # the first read starts the inherited backoffs again
            await asyncio.sleep(1.2 * steps.SHORT_S)
            taken = taken or await self._owner.fetch(self._attachment, step.most, 0.0)
            self._inherits = not taken
        self._seen += [(self._owner, one) for one in taken]
        try:
            await asyncio.wait_for(self._owner.begin(taken[: step.begun]), 3.0)
        except TimeoutError:
            return "waits for an isolated turn", _shown(taken)
        return _shown(taken)

    async def _settle(self, step):
        chosen = [(*self._seen[-1 - n], said) for n, said in step.verdicts if n < len(self._seen)]
        for client in self._clients:
            await client.settle([(one, said) for owner, one, said in chosen if owner is client])
        if any(verdict == Retry(steps.SHORT_S) for _, _, verdict in chosen):
            await asyncio.sleep(1.2 * steps.SHORT_S)
        return _shown([one for _, one, _ in chosen])

    async def _change_owner(self, step):
        old = self._owner
        if step.how in ("release", "abandon"):
            await getattr(old, step.how)(self._attachment)
        else:
            await (old.stop() if step.how == "stop" else self._world.crash(old))
            number = self._clients.index(old)
            self._clients[number] = await self._start(number)
        await self._attach(step.client)

    async def _recreate(self, step):
        client = self._clients[step.client]
        return await client.delete(self._mailbox), await client.ensure(self._mailbox)

    async def _restart_broker(self, step):
        await self._world.restart()

    async def _start(self, number):
        client = self._world.client(f"{self._prefix}-{number}")
        await client.start()
        return client

    async def _attach(self, number):
        self._epoch += 1
        self._owner, self._inherits = self._clients[number], True
        self._attachment = await self._owner.attach(self._mailbox, self._epoch)

    async def _views(self):
        views = []
        for client in self._clients:
            states = await client.list(self._mailbox.topic)
            (state,) = (one for one in states if one.mailbox == self._mailbox)
            peeked = [
                (int(one.body), one.handed_out) for one in await client.peek(state.mailbox, 9)
            ]
            views.append((state.waiting, state.in_flight, peeked))
        return views

    async def _dead_letters(self):
        letters = await self._clients[0].dead_letters(200)
        return [(one.body, one.deliveries) for one in letters if one.mailbox == self._mailbox]

    async def _audited(self):
        attachment = await self._clients[0].attach(self._audit, 0)
        taken = []
        while len(taken) < self._published:
            some = await self._clients[0].fetch(attachment, 100, DEADLINE_S)
            assert some, f"the other group got {len(taken)} of {self._published} messages"
            taken += some
        return _shown(taken)


def _shown(deliveries):
    return [(int(one.body), one.count) for one in deliveries]


_PLAYS = {
    steps.Publish: Player._publish,
    steps.Fetch: Player._fetch,
    steps.Settle: Player._settle,
    steps.ChangeOwner: Player._change_owner,
    steps.Recreate: Player._recreate,
    steps.RestartBroker: Player._restart_broker,
}
