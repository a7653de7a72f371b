"""An act with an `op_id` takes effect once, on whichever node it is repeated."""

import asyncio

import pytest

from actors.admin import Refused, Verb
from crewlet.framework.operation import OfSeat
from tests.node.operated import on_nodes
from tests.web.api.served import client, refusal, token

pytestmark = pytest.mark.certifies(2800)

TASK = {"handle": "dev", "text": "Refund order 7", "op_id": "one"}


def test_repeats_get_the_first_answer_and_other_calls_their_own():
    async def test(node, other):
        secret = await token(node, role="operator")
        here, there = client(node, secret), client(other, secret)
        stranger = client(node, await token(node, "other", role="operator"))

        async def send(http, **changes):
            return (await http.post("/acts/send", json=TASK | changes)).json()["rows"][0][
                "event_id"
            ]

        (first,) = set(await asyncio.gather(send(here), send(here), send(there)))
        await asyncio.sleep(600)
        assert await send(there) == first
        others = [send(here, op_id="two"), send(here, text="Refund order 8"), send(stranger)]
        assert len({first, *await asyncio.gather(*others)}) == 4

    on_nodes(test, "n1", "n2")


@pytest.mark.parametrize(("exit", "runs"), [(3, 2), (1, 1)])
def test_a_refused_act_runs_again_but_not_one_that_may_have_taken_effect(exit, runs):
    async def test(node):
        calls = []

        async def fails(args, caller):
            calls.append(args)
            raise Refused("no_answer", "it failed", exit=exit)
            yield

        node.node.api.runner.verbs["seat.resume"] = Verb(OfSeat, fails)
        http = client(node, await token(node, role="operator"))
        for _ in range(2):
            last = await http.post("/acts/seat.resume", json={"handle": "dev", "op_id": "one"})
        assert len(calls) == runs
        assert refusal(last) == (409, "no_answer" if runs == 2 else "outcome_unknown")

    on_nodes(test)
