"""The state of an attempt: on a node, outside a node, and with a context of the user's own."""

import asyncio

import pytest
from msgspec import structs

from actors.system import run_virtual
from crewlet.errors import NodeRefused
from crewlet.turn import Ack, state_of
from tests.agents.handlers.handler_turns import a_turn
from tests.agents.models.rig import company_of, running


class OwnContext:
    """Has the members of the released protocol and no others."""

    data = None

    @property
    def loop(self):
        return asyncio.get_running_loop()

    async def ask(self, handle, brief):
        return Ack(f"asked {handle}")

    def colleagues(self):
        return ()

    def checkpoint(self):
        pass

    async def stopping(self):
        pass


@pytest.mark.parametrize("context", [None, OwnContext()])
def test_a_turn_outside_a_node_counts_its_own_phases_and_has_no_services(context):
    turn, other = (a_turn().at(context) if context else a_turn() for _ in range(2))

    async def main():
        for number in (1, 2):
            async with turn.phase("plan") as phase:
                phase.add_round(input_tokens=5)
            assert phase.iteration == number
        assert (state_of(turn).spend().tokens, state_of(other).spend()) == (10, None)
        assert (turn.notes(), await turn.tools(), turn.workspace) == ((), (), None)
        with pytest.raises(NodeRefused):
            await turn.call_tool("look")
        assert turn == other

    run_virtual(main)


def test_the_phases_of_a_copy_count_for_the_attempt():
    """`answers: post` gives the handler a copy if a redelivery has brought new messages along."""

    async def work(turn):
        async with structs.replace(turn, digest="").at(turn.desk).phase("plan") as phase:
            phase.add_round(cost_usd=0.25)

    async def main():
        async with running(company_of("")) as rig:
            assert (await rig.turn(work))["spend"]["cost_usd"] == 0.25

    run_virtual(main)
