"""A cancel also reaches the turn that goes on with a task after a colleague's reply."""

import asyncio

from tests.node.callers.office import Office, ask, reply


def test_the_turn_makes_no_further_call_after_the_cancel():
    class Waiting(Office):
        async def around(self, call, turn):
            if turn.events[0].type == "a2a_message":
                has_reply.set()
                await is_cancelled.wait()
            return await call(turn)

    has_reply, is_cancelled = asyncio.Event(), asyncio.Event()
    lead = [ask("dev"), reply("Asked."), ask("qa"), reply("Asked again.")]
    office = Waiting(lead=lead, dev=[reply("7 USD")], qa=[reply("Fine.")])

    async def story():
        await office.node.send("lead", "Price?", id="a")
        await asyncio.wait_for(has_reply.wait(), 60)
        status = await office.node.cancel("lead", "a")
        is_cancelled.set()
        await asyncio.sleep(10)
        assert "qa" not in [asked.seat for asked in office.requests]
        assert (status.state, status.cancel_requested) == ("running", True)
        assert (await office.node.status("lead", "a")).outcome == "stopped"

    office.play(story)
