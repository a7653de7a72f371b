"""An erasure on a cluster of three servers."""

from functools import partial

import pytest

from crewlet.broker.jetstream.backups.snapshots import our_streams
from tests.broker.cluster import answered
from tests.node.erasure import traces
from tests.node.erasure.desk import play
from tests.node.erasure.test_copies import ada_teaches, bob_goes_on, bob_reads
from tests.node.erasure.test_erase import ENDED, OPEN, stored

pytestmark = [pytest.mark.real, pytest.mark.long]


async def lead_all_streams(desk, at):
    """Reads go to a stream's leader, so only as the leader does a server show what it has."""
    broker = desk.node.broker
    placement = {"placement": {"preferred": f"node-{at + 1}"}}
    for stream in await our_streams(broker._api):

        async def leads(stream=stream):
            if await answered(lambda: desk.cluster.leader_of(broker, stream)) == at:
                return True
            await answered(lambda: broker._api.call(f"STREAM.LEADER.STEPDOWN.{stream}", placement))
            return False

        await desk.until(leads)


@pytest.mark.certifies(3375, 4321)
def test_no_server_keeps_the_text_also_if_it_was_killed_as_the_erasure_began(tmp_path):
    async def test(desk):
        await ada_teaches(desk)
        await bob_reads(desk)
        await desk.write_to_code()
        assert await stored(desk)
        await lead_all_streams(desk, 0)
        desk.cluster.kill(2)  # no node is connected to it
        for handle in ("lead", "code"):
            # A consumer's leader may have been on that server, and the call then says to try again.
            erase = partial(desk.node.erase, handle, "ada", within_s=200)
            assert (await answered(erase, within_s=240)).state == "done"
        await desk.cluster.recovered()
        for at in range(3):
            await lead_all_streams(desk, at)
            assert await stored(desk) == []
        for id in (*OPEN, *ENDED):
            assert (await desk.node.status("code", id)).reason == "erased", id
        await bob_goes_on(desk)
        assert [traces.in_files(tmp_path / id) for id in desk.nodes] == [[], []]

    play(test, "cluster", tmp_path, ids=("n1", "n2"))
