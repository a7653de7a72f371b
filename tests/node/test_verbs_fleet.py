"""Verbs across nodes: which node answers, what is forwarded, and where it is recorded."""

import asyncio

import msgspec
import pytest

from actors.admin import Caller, Refused, Stopped
from actors.system import Address, run_virtual
from crewlet import topics
from crewlet.errors import NodeRefused
from crewlet.node.verbs import dispatcher
from crewlet.node.verbs.streaming import ABANDONED_AFTER_S, StreamedReplies
from crewlet.turn import Turn
from tests.node.operated import COMPANY, Operated, Row, on_nodes

pytestmark = pytest.mark.slow


def owner(*nodes: Operated) -> tuple[Operated, Operated]:
    """Return the node that runs dev, and another node."""
    at = nodes[0].node.fleet.owner_of("dev")
    mine = next(node for node in nodes if node.node.node_id == at)
    return mine, next(node for node in nodes if node is not mine)


async def recorded(node: Operated, verb: str) -> list[tuple[str, str, str]]:
    """Return the audit events of a verb as (recording node, forwarding node, outcome)."""
    return [
        (event.node, event.value("via", str, ""), event.value("outcome", str, ""))
        for event in await node.recorded("operator_acted")
        if event.value("verb", str, "") == verb
    ]


def test_a_seat_verb_runs_on_the_owner_and_is_recorded_there_once() -> None:
    async def test(*nodes: Operated) -> None:
        mine, other = owner(*nodes)
        for asked in (mine, other):
            via = "" if asked is mine else other.node.node_id
            done = await asked.one("seat.hold", handle="dev", reason=f"by {via}")
            assert (done["node"], done["changed"]) == (mine.node.node_id, True)
            assert (mine.node.node_id, via, "done") in await recorded(mine, "seat.hold")
        await other.node.queue.flush(5)
        assert len(await recorded(mine, "seat.hold")) == 2
        shown = await other.one("seat.show", handle="dev")
        assert len(shown["holds"]) == 2 and shown["owner"] == mine.node.node_id
        assert "held" in (await other.ask("why", handle="dev"))[0]["code"]

    on_nodes(test, "n1", "n2")


def test_a_refusal_of_the_owner_reaches_the_caller() -> None:
    async def test(*nodes: Operated) -> None:
        mine, other = owner(*nodes)
        failure = await other.refused("seat.delete", handle="dev", yes="ops")
        assert (failure.code, failure.exit) == ("unconfirmed", 2)
        assert (mine.node.node_id, other.node.node_id, "refused") in await recorded(
            mine, "seat.delete"
        )

    on_nodes(test, "n1", "n2")


def test_on_runs_the_verb_on_the_named_node() -> None:
    async def test(*nodes: Operated) -> None:
        one, two = nodes
        for asked in nodes:
            for named in nodes:
                id = named.node.node_id
                row = await asked.one("on", node=id, verb="status", args={})
                assert row["node"] == id
        (row,) = await one.ask("on", node="n2", verb="tell", args=QUIESCE_ROUTER)
        assert row["brakes"] == ["quiesced"]
        assert (await two.one("tell", consumer="router", command="describe"))["brakes"]
        assert not (await one.one("tell", consumer="router", command="describe"))["brakes"]
        await two.node.queue.flush(5)
        result = [("n2", "n1", "done"), ("n2", "", "done"), ("n1", "", "done")]
        assert await recorded(one, "tell") == result

    on_nodes(test, "n1", "n2")


QUIESCE_ROUTER = {"consumer": "router", "command": "quiesce"}


def test_on_refuses_unknown_verbs_and_nodes() -> None:
    async def test(*nodes: Operated) -> None:
        one, _ = nodes
        for node in ("n1", "n2"):
            failure = await one.refused("on", node=node, verb="eval", args={})
            assert (failure.code, failure.exit) == ("unknown_verb", 3)
            failure = await one.refused("on", node=node, verb="on", args={})
            assert failure.code == "unknown_verb"
            failure = await one.refused("on", node=node, verb="seat.show", args={"x": 1})
            assert (failure.code, failure.exit) == ("bad_args", 2)
        failure = await one.refused("on", node="n3", verb="status", args={})
        assert (failure.code, failure.exit) == ("no_node", 3)
        for node in ("", "*", "n1.n2", ">", "a b"):
            assert (await one.refused("on", node=node, verb="status", args={})).code == "no_node"

    on_nodes(test, "n1", "n2")


def test_a_named_node_forwards_a_seat_verb_to_the_owner() -> None:
    """`crewlet shell --on NODE` applies to every command, also those about seats elsewhere."""

    async def test(*nodes: Operated) -> None:
        mine, other = owner(*nodes)
        named, via = other.node.node_id, mine.node.node_id
        for asked in (mine, other):
            held = {"handle": "dev", "reason": f"by {asked.node.node_id}"}
            (done,) = await asked.ask("on", node=named, verb="seat.hold", args=held)
            assert (done["node"], done["changed"]) == (via, True)
        assert await recorded(mine, "seat.hold") == [(via, via, "done"), (via, named, "done")]
        (shown,) = await mine.ask("on", node=named, verb="seat.show", args={"handle": "dev"})
        assert len(shown["holds"]) == 2

    on_nodes(test, "n1", "n2")


def test_a_forwarded_call_is_not_forwarded_again() -> None:
    async def test(*nodes: Operated) -> None:
        mine, other = owner(*nodes)
        args = msgspec.Raw(b'{"handle":"dev"}')
        for chosen in (False, True):
            request = dispatcher.NodeRequest("why", args, Caller(0, "root"), chosen)
            (answer,) = await mine.node.broker.ask(
                topics.node_control(other.node.node_id),
                msgspec.json.encode(request),
                wanted=1,
                within_s=5,
            )
            failure = msgspec.json.decode(answer, type=dispatcher.NodeReply).failure
            assert (failure is None) == chosen
            if failure is not None:
                assert (failure.code, failure.exit) == ("moved", 1)

    on_nodes(test, "n1", "n2")


def test_why_is_answered_when_the_owner_is_silent() -> None:
    """The answer includes the waiting message and does not report it as failed."""

    async def test(*nodes: Operated) -> None:
        mine, other = owner(*nodes)
        await mine.one("seat.hold", handle="dev")
        await mine.node.send("dev", "hello")
        await mine.dispatcher.stop()
        first, *more = await other.ask("why", handle="dev")
        assert first["code"] == "silent" and mine.node.node_id in first["text"]
        assert [reason["code"] for reason in more] == ["mail"]
        shown = await other.one("seat.show", handle="dev")
        assert shown["state"] == f"on {mine.node.node_id}, which is silent"
        failure = await other.refused("seat.hold", handle="dev")
        assert failure.code == "no_node"
        assert failure.message.startswith(f"dev is worked on {mine.node.node_id}: no node")

    on_nodes(test, "n1", "n2")


def test_a_call_through_two_nodes_names_the_silent_one() -> None:
    """The named node must time out before the node that waits for it."""

    async def test(*nodes: Operated) -> None:
        mine, other = owner(*nodes)
        third = next(node for node in nodes if node not in (mine, other))
        await mine.dispatcher.stop()

        async def never(_: bytes) -> bytes:
            await asyncio.Event().wait()
            return b""

        await mine.node.broker.serve(topics.node_control(mine.node.node_id), never)
        args, named = {"handle": "dev"}, other.node.node_id
        failure = await third.refused("on", node=named, verb="seat.hold", args=args)
        assert failure.code == "no_answer"
        assert f"{mine.node.node_id} did not answer within 12 s" in failure.message
        assert (await third.ask("on", node=named, verb="why", args=args))[0]["code"] == "silent"

    on_nodes(test, "n1", "n2", "n3")


def test_a_seat_whose_node_is_silent_can_be_paused_and_resumed() -> None:
    """A seat that crashes its node must be paused before the next node takes it over."""

    async def test(*nodes: Operated) -> None:
        mine, other = owner(*nodes)
        await mine.dispatcher.stop()
        for verb, holds in (("seat.pause", ["paused"]), ("seat.resume", [])):
            assert (await other.one(verb, handle="dev"))["changed"]
            await asyncio.sleep(1)
            described = await mine.node.runtime.describe("dev")
            assert described is not None
            assert list(described.boxes[0].holds) == holds
            assert (other.node.node_id, "", "done") in await recorded(other, verb)

    on_nodes(test, "n1", "n2")


def test_why_tells_a_moving_seat_from_a_draining_node() -> None:
    async def turn(_: Turn) -> str:
        await asyncio.sleep(60)
        return "done"

    async def test(*nodes: Operated) -> None:
        mine, other = owner(*nodes)
        await mine.node.send("dev", "go")
        await asyncio.sleep(1)
        await mine.one("seat.move", handle="dev", node=other.node.node_id)
        await asyncio.sleep(1)
        reasons = {reason["code"]: reason["text"] for reason in await mine.ask("why", handle="dev")}
        assert list(reasons) == ["moving", "working", "mail"]
        assert "in flight" in reasons["mail"]
        await mine.one("node.drain")
        assert (await mine.ask("why", handle="dev"))[0]["code"] == "draining"

    on_nodes(test, "n1", "n2", turn=turn)


def test_tell_finds_a_seat_and_uses_the_local_router() -> None:
    async def test(*nodes: Operated) -> None:
        mine, other = owner(*nodes)
        result = await other.one("tell", consumer="dev", command="quiesce")
        assert result["brakes"] == ["quiesced"]
        assert (await mine.ask("why", handle="dev"))[0]["code"] == "quiesced"
        await other.one("tell", consumer="router", command="quiesce")
        assert not (await mine.one("tell", consumer="router", command="describe"))["brakes"]

    on_nodes(test, "n1", "n2")


def test_describe_returns_none_for_a_seat_that_has_just_left(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def test(*nodes: Operated) -> None:
        mine, other = owner(*nodes)
        runtime = mine.node.runtime
        found = runtime._address_of_seat
        left = await found("dev")
        await mine.one("seat.move", handle="dev", node=other.node.node_id)
        await asyncio.sleep(30)
        answers = [left]

        async def late(handle: str) -> Address | None:
            return answers.pop() if handle == "dev" and answers else await found(handle)

        monkeypatch.setattr(runtime, "_address_of_seat", late)
        assert await runtime.describe("dev") is None and answers == []

    on_nodes(test, "n1", "n2")


@pytest.mark.parametrize("named", [False, True])
def test_a_trace_is_streamed_from_the_owner(*, named: bool) -> None:
    """Both directly and through a node named with `--on`."""

    async def test(*nodes: Operated) -> None:
        mine, other = owner(*nodes)
        args = {"handle": "dev"}
        if named:
            rows = mine.rows("on", node=other.node.node_id, verb="trace.on", args=args)
        else:
            rows = other.rows("trace.on", **args)
        seen: list[Row] = []

        async def watch() -> None:
            seen.extend([msgspec.json.decode(msgspec.json.encode(row)) async for row in rows])

        watching = asyncio.create_task(watch())
        await asyncio.sleep(60)  # idle for longer than every timeout of the stream
        await mine.node.send("dev", "hello")
        await asyncio.sleep(1)
        assert "ended 1 trace(s)" in (await other.one("trace.off", **args))["note"]
        await asyncio.wait_for(watching, 10)
        assert [row["box"] for row in seen[:3]] == ["inbox", "control", "reflect"]
        assert {"running", "pulling"} <= {row["after"] for row in seen}

    on_nodes(test, "n1", "n2")


def test_a_stream_is_closed_when_its_reader_leaves_or_dies() -> None:
    async def test(*nodes: Operated) -> None:
        mine, other = owner(*nodes)

        async def watched() -> str:
            return str((await mine.one("trace.off", handle="dev"))["note"])

        rows = other.rows("trace.on", handle="dev")
        await anext(rows)
        await rows.aclose()
        assert await watched() == "no trace was running"

        args = msgspec.Raw(b'{"handle":"dev"}')
        asked = dispatcher.NodeRequest("trace.on", args, Caller(0, "root"), follow="x")
        await other.node.broker.ask(
            topics.node_control(mine.node.node_id), msgspec.json.encode(asked), wanted=1, within_s=5
        )
        await asyncio.sleep(ABANDONED_AFTER_S - 1)
        assert mine.dispatcher._streams._open
        await asyncio.sleep(2)
        assert not mine.dispatcher._streams._open and await watched() == "no trace was running"

    on_nodes(test, "n1", "n2")


def test_a_trace_reports_that_its_seat_has_left() -> None:
    async def test(*nodes: Operated) -> None:
        mine, other = owner(*nodes)
        for asked in (mine, other):
            await asyncio.sleep(30)
            mine_now, other_now = owner(mine, other)
            rows = asked.rows("trace.on", handle="dev")
            await anext(rows)
            await mine_now.one("seat.move", handle="dev", node=other_now.node.node_id)
            with pytest.raises(Refused, match="start the trace again"):
                async with asyncio.timeout(60):
                    async for _ in rows:
                        pass

    on_nodes(test, "n1", "n2")


def test_a_stream_ends_when_its_node_stops() -> None:
    async def test(*nodes: Operated) -> None:
        mine, other = owner(*nodes)
        rows = other.rows("trace.on", handle="dev")
        for _ in range(3):
            await anext(rows)
        following = asyncio.ensure_future(anext(rows))
        await asyncio.sleep(1)
        await mine.dispatcher.stop()
        with pytest.raises(Stopped):
            await asyncio.wait_for(following, 10)

    on_nodes(test, "n1", "n2")


def test_a_stream_whose_reader_has_paused_too_long_does_not_start_again() -> None:
    async def test(*nodes: Operated) -> None:
        _, other = owner(*nodes)
        rows = other.rows("trace.on", handle="dev")
        seen = [await anext(rows)]
        await asyncio.sleep(ABANDONED_AFTER_S + 1)
        with pytest.raises(Refused, match="write it to a file"):
            async with asyncio.timeout(60):
                async for row in rows:
                    seen.append(row)
        assert seen.count(seen[0]) == 1

    on_nodes(test, "n1", "n2")


def test_the_last_piece_of_a_reply_needs_no_further_request() -> None:
    async def rows():
        yield "only"

    async def test() -> None:
        streams = StreamedReplies()
        streams.begin("x", rows())
        assert await streams.take("x") == ([msgspec.Raw(b'"only"')], False)

    run_virtual(test)


def test_a_stream_fails_when_its_node_dies() -> None:
    async def test(*nodes: Operated) -> None:
        mine, other = owner(*nodes)
        rows = other.rows("trace.on", handle="dev")
        await anext(rows)
        assert mine.dispatcher._served is not None
        await mine.dispatcher._served.close()
        with pytest.raises(Refused) as refused:
            async with asyncio.timeout(60):
                async for _ in rows:
                    pass
        assert refused.value.failure.code == "no_node"

    on_nodes(test, "n1", "n2")


def test_a_refused_move_gives_the_reason() -> None:
    async def test(*nodes: Operated) -> None:
        mine, other = owner(*nodes)
        to = other.node.node_id
        with pytest.raises(NodeRefused, match="there are: n1, n2"):
            await mine.ask("seat.move", handle="dev", node="n9")
        await other.one("node.drain")
        await asyncio.sleep(30)
        with pytest.raises(NodeRefused, match=f"{to} may not work dev: it drains"):
            await mine.ask("seat.move", handle="dev", node=to)

    on_nodes(test, "n1", "n2")


def test_a_seat_that_must_leave_cannot_be_moved_to_its_own_node() -> None:
    """Its turn still runs, and its node no longer meets its placement."""

    async def turn(_: Turn) -> str:
        await asyncio.sleep(60)
        return "done"

    async def test(*nodes: Operated) -> None:
        mine, _ = owner(*nodes)
        here = mine.node.node_id
        await mine.node.send("dev", "go")
        await asyncio.sleep(1)
        await mine.one("node.label", labels={"gpu": ""})
        await asyncio.sleep(1)
        with pytest.raises(NodeRefused, match=f"{here} may not work dev: it lacks gpu=yes"):
            await mine.ask("seat.move", handle="dev", node=here)

    picky = COMPANY.replace("}\n", ", placement: {labels: {gpu: 'yes'}}}\n")
    picky = picky.replace("kind: human, placement: {labels: {gpu: 'yes'}}", "kind: human")
    on_nodes(test, "n1", "n2", turn=turn, company=picky, labels={"gpu": "yes"})


def test_moving_a_seat_without_an_owner_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(node: Operated) -> None:
        monkeypatch.setattr(node.node.fleet, "owner_of", lambda handle: None)
        with pytest.raises(NodeRefused, match="dev is on no node now: `crewlet why dev`"):
            await node.ask("seat.move", handle="dev", node="n1")

    on_nodes(test)


def test_the_target_of_a_move_can_change_until_the_turn_ends() -> None:
    """The seat's current node is a valid target too, which cancels the move."""

    async def turn(_: Turn) -> str:
        await asyncio.sleep(60)
        return "done"

    async def test(*nodes: Operated) -> None:
        mine, other = owner(*nodes)
        here, there = mine.node.node_id, other.node.node_id
        await mine.node.send("dev", "go")
        await asyncio.sleep(1)
        stays = await other.one("seat.move", handle="dev", node=here)
        assert not stays["changed"] and "already" in stays["note"]
        goes = await other.one("seat.move", handle="dev", node=there)
        assert goes["changed"] and f"goes to {there}" in goes["note"]
        back = await other.one("seat.move", handle="dev", node=here)
        assert back["changed"] and "dev stays" in back["note"]
        await asyncio.sleep(90)
        assert [each.node.fleet.owner_of("dev") for each in nodes] == [here] * 2
        assert (await mine.one("seat.show", handle="dev"))["state"] == "idle"

    on_nodes(test, "n1", "n2", turn=turn)


def test_a_stopping_node_cannot_be_undrained() -> None:
    """An embedded node stops through `Node.drain`, without a signal."""

    async def turn(_: Turn) -> str:
        await asyncio.sleep(20)
        return "done"

    async def test(*nodes: Operated) -> None:
        mine, other = owner(*nodes)
        await mine.node.send("dev", "go")
        await asyncio.sleep(1)
        await mine.one("node.drain")
        stopping = asyncio.create_task(mine.node.drain())
        await asyncio.sleep(1)
        calls: list[tuple[str, Row]] = [
            ("node.undrain", {}),
            ("node.label", {"labels": {"gpu": "yes"}}),
        ]
        for verb, args in calls:
            with pytest.raises(NodeRefused, match="is stopping"):
                await mine.ask(verb, **args)
        (own, *_) = await mine.ask("node.ls")
        assert own["state"] == "leaving" and mine.node.edge.draining
        assert (await stopping).cut == ()
        await asyncio.sleep(5)
        assert other.node.fleet.owner_of("dev") == other.node.node_id

    on_nodes(test, "n1", "n2", turn=turn)


@pytest.mark.parametrize("verb", ["node.drain", "node.undrain"])
def test_drain_and_undrain_are_idempotent(verb: str) -> None:
    async def test(*nodes: Operated) -> None:
        one, two = nodes
        if verb == "node.undrain":
            assert "is not drained" in (await one.one(verb, node="n2"))["note"]
            await one.one("node.drain", node="n2")
        first, second = [(await one.one(verb, node="n2"))["note"] for _ in range(2)]
        again = "already draining" if verb == "node.drain" else "is not drained"
        assert again in second and again not in first
        assert two.node.edge.draining == (verb == "node.drain")
        failure = await one.refused(verb, node="n9")
        assert (failure.code, failure.exit) == ("no_node", 3)

    on_nodes(test, "n1", "n2")


def test_a_timeout_says_that_the_command_may_have_run(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(*nodes: Operated) -> None:
        one, two = nodes
        await two.dispatcher.stop()

        async def never(_: bytes) -> bytes:
            await asyncio.Event().wait()
            return b""

        await two.node.broker.serve(topics.node_control("n2"), never)
        began = asyncio.get_running_loop().time()
        failure = await one.refused("on", node="n2", verb="node.drain", args={})
        assert (failure.code, failure.exit) == ("no_answer", 1)
        assert "may have run" in failure.message
        assert asyncio.get_running_loop().time() - began == pytest.approx(dispatcher.ANSWER_S)

    on_nodes(test, "n1", "n2")


def test_a_node_answers_malformed_requests_with_a_failure() -> None:
    async def test(*nodes: Operated) -> None:
        one, _ = nodes
        subject = topics.node_control("n2")
        good = dispatcher.NodeRequest("status", msgspec.Raw(b"{}"), Caller(0, "root"))
        for body in (b"", b"[]", b"{", b"\xff", b"[" * 100_000, b'{"verb":"status"}'):
            (answer,) = await one.node.broker.ask(subject, body, wanted=1, within_s=5)
            assert msgspec.json.decode(answer, type=dispatcher.NodeReply).failure is not None
        (answer,) = await one.node.broker.ask(
            subject, msgspec.json.encode(good), wanted=1, within_s=5
        )
        reply = msgspec.json.decode(answer, type=dispatcher.NodeReply)
        assert reply.failure is None and len(reply.rows) == 1

    on_nodes(test, "n1", "n2")


def test_an_oversized_reply_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dispatcher, "MAX_REPLY_BYTES", 200)

    async def test(*nodes: Operated) -> None:
        one, _ = nodes
        failure = await one.refused("on", node="n2", verb="tree", args={})
        assert failure.code == "too_large"

    on_nodes(test, "n1", "n2")


@pytest.mark.certifies(147)
def test_a_paused_seat_stays_paused_on_its_next_node() -> None:
    async def test(*nodes: Operated) -> None:
        mine, other = owner(*nodes)
        await other.one("seat.pause", handle="dev")
        await mine.node.send("dev", "hello")
        await mine.node.drain(0)
        async with asyncio.timeout(300):
            while other.node.fleet.owner_of("dev") != other.node.node_id:
                await asyncio.sleep(0.1)
        await asyncio.sleep(60)
        shown = await other.one("seat.show", handle="dev")
        assert (shown["holds"], shown["turns"], shown["waiting"]) == (["paused"], 0, 1)
        first = (await other.ask("why", handle="dev"))[0]
        assert first["code"] == "paused" and "ann paused it" in first["text"]
        await other.one("seat.resume", handle="dev")
        await asyncio.sleep(5)
        assert (await other.one("seat.show", handle="dev"))["turns"] == 1
        assert len(await other.recorded("seat_paused")) == 1
        assert len(await other.recorded("seat_resumed")) == 1

    on_nodes(test, "n1", "n2")


@pytest.mark.field("C11")
@pytest.mark.parametrize("verb", ["node.drain", "seat.move", "seat.quiesce"])
def test_a_verb_called_by_a_turn_does_not_wait_for_that_turn(verb: str) -> None:
    """The turn calls its own node, gets the answer at once and ends normally."""
    nodes_: list[Operated] = []
    answers: list[Row] = []
    took: list[float] = []
    ran: list[str] = []

    async def turn(given: Turn) -> str:
        ran.append(given.seat.handle)
        mine, other = owner(*nodes_)
        args = {
            "node.drain": {"node": mine.node.node_id},
            "seat.move": {"handle": "dev", "node": other.node.node_id},
            "seat.quiesce": {"handle": "dev"},
        }[verb]
        began = asyncio.get_running_loop().time()
        answers.append(await mine.one(verb, **args))
        took.append(asyncio.get_running_loop().time() - began)
        await asyncio.sleep(2)
        return "asked"

    async def test(*nodes: Operated) -> None:
        nodes_.extend(nodes)
        mine, other = owner(*nodes)
        await mine.node.send("dev", "go")
        await asyncio.sleep(60)
        assert ran == ["dev"] and len(answers) == 1 and took[0] < 1
        done = await other.recorded("agent_turn_completed")
        assert [event.value("outcome", str, "") for event in done] == ["ack"]
        if verb != "seat.quiesce":
            assert other.node.fleet.owner_of("dev") == other.node.node_id

    on_nodes(test, "n1", "n2", turn=turn)
