"""`turn.consult`, and handlers that wait for other tasks."""

import asyncio

import pytest

from actors import failpoints
from crewlet import Abandon, Nak, Suspend
from crewlet.errors import AskRefused, NodeRefused, TaskFailed
from crewlet.features.delegation.a2a import closing
from crewlet.features.delegation.a2a.replies import ReplyOutbox
from crewlet.turns.durable.rows import STEPS
from tests.node.callers import office as offices
from tests.node.erasure.traces import MARK, in_broker
from tests.node.operated import settled
from tests.node.tasks.fleet import BROKERS
from tests.turns.durable.shop import DAY_S, play

COMPANY = """
name: Company T
retry: {attempts: 2}
roles:
  - {name: Dev, handle: dev, max_concurrent: 16}
  - {name: Ops, handle: ops, max_concurrent: 16}
  - {name: QA, handle: qa}
  - {name: Law, handle: law}
"""


async def joining(shop, turn):
    """`dev` asks the others. A colleague does what its question says."""
    if turn.seat.handle == "dev":
        questions = dict(one.split("=") for one in turn.text.split())
        return await turn.consult("checks", questions)
    match turn.text:
        case "give-up":
            return Abandon("no")
        case "fail":
            return Nak("no")
        case "fail-later":
            await turn.sleep("rest", 0.1)
            return Nak("no")
        case "sleep":
            await turn.step("hold", shop.effect("hold"), undo=shop.undo("hold"))
            await turn.sleep("rest", DAY_S)
        case "pass-on":
            return str(await turn.consult("inner", {"law": "sleep"}))
        case "run":
            return Suspend("job", holds_seat=False)
    return f"{turn.seat.handle}: {turn.text}"


@BROKERS
@pytest.mark.certifies(3603)
def test_the_caller_gets_the_joined_answers_and_none_for_a_failure(broker, tmp_path):
    async def test(shop):
        answer = await shop.far.request("dev", "ops=a qa=b", id="a", conversation="ada")
        assert answer == '{"ops":"ops: a","qa":"qa: b"}'
        assert await shop.far.request("dev", "ops=give-up qa=fail law=c") == (
            '{"ops":null,"qa":null,"law":"law: c"}'
        )
        assert await shop.far.request("dev", "qa=fail-later", timeout_s=60) == '{"qa":null}'
        asking = asyncio.create_task(shop.far.request("dev", "ops=run"))
        await shop.until(lambda: shop.far.runs.all("ops"))
        await shop.far.runs.completed("ops", "job", "built")
        assert await asking == '{"ops":"ops: built"}'

    play(joining, test, broker, tmp_path, ("n1", "n2"), COMPANY)


@pytest.mark.certifies(3603)
def test_a_colleague_may_wait_for_a_day_and_is_asked_once():
    async def test(shop):
        await shop.far.send("dev", "ops=pass-on qa=b", id="a")
        await shop.reaches("a", "running", "waits for ops to answer 'checks'")
        await shop.until(lambda: shop.far.runs.all("law"))
        await shop.restart(DAY_S / 2, COMPANY)
        await asyncio.sleep(70)  # the questions are swept, and have not expired
        await shop.restart(DAY_S / 2, COMPANY)
        answer = await shop.far.answer("dev", "a")
        assert answer == """{"ops":"{'law': 'law: sleep'}","qa":"qa: b"}"""
        assert [turn.seat.handle for turn in shop.turns].count("qa") == 1

    play(joining, test, company=COMPANY)


@BROKERS
@pytest.mark.certifies(3603, 3605)
def test_a_cancel_reaches_the_colleagues_and_theirs(broker, tmp_path):
    async def test(shop):
        await shop.far.send("dev", "ops=pass-on", id="a")
        await shop.until(lambda: shop.far.runs.all("law"))
        assert (await shop.far.cancel("dev", "a")).state == "failed"

        async def has_ended():
            return shop.undone and all(run.told for run in await shop.far.runs.all())

        await shop.until(has_ended)
        assert shop.undone == [("hold", None)]
        assert await shop.verb("channel.ls") == []

    play(joining, test, broker, tmp_path, ("n1", "n2"), COMPANY)


@BROKERS
@pytest.mark.certifies(3603, 3612)
def test_an_erasure_reaches_the_colleagues_and_undoes_nothing(broker, tmp_path):
    async def test(shop):
        await shop.far.send("dev", "ops=pass-on qa=b", id="a", conversation="ada")
        await shop.until(lambda: shop.far.runs.all("law"))
        erasure = await shop.far.erase("dev", "ada")
        assert (erasure.state, erasure.questions) == ("done", 3)
        assert await shop.far.broker.store.list(STEPS.bucket) == []
        assert (await shop.far.runs.all(), shop.undone) == ([], [])

    play(joining, test, broker, tmp_path, ("n1", "n2"), COMPANY)


@pytest.mark.certifies(4424)
@pytest.mark.parametrize("slow_step", [(ReplyOutbox, "go_on"), (closing, "add_row")])
def test_an_answer_that_the_sweep_delivers_late_does_not_outlive_an_erasure(monkeypatch, slow_step):
    step, has_begun = getattr(*slow_step), asyncio.Event()

    async def slow(*args):
        has_begun.set()
        await asyncio.sleep(30)
        return await step(*args)

    async def test(shop):
        await shop.far.send("dev", f"ops={MARK}", id="a", conversation="ada")
        async with asyncio.timeout(600):
            await has_begun.wait()
        assert (await shop.far.erase("dev", "ada", within_s=300)).state == "done"
        await asyncio.sleep(60)
        assert await shop.far.broker.store.list(STEPS.bucket) == []
        assert await in_broker(shop.far.broker) == []

    monkeypatch.setattr(ReplyOutbox, "send", lambda *_: asyncio.sleep(0, ""))
    monkeypatch.setattr(*slow_step, slow)
    play(joining, test, company=COMPANY)


@BROKERS
@pytest.mark.certifies(3613)
def test_a_hundred_parents_on_sixteen_places_get_their_answers(broker, tmp_path):
    async def test(shop):
        asking = (shop.far.request("dev", f"ops={at} qa={at}") for at in range(100))
        expected = [f'{{"ops":"ops: {at}","qa":"qa: {at}"}}' for at in range(100)]
        assert await asyncio.gather(*asking) == expected

    play(joining, test, broker, tmp_path, company=COMPANY)


@pytest.mark.certifies(3613)
def test_parents_that_call_request_leave_their_slots_to_the_children():
    async def handler(shop, turn):
        if turn.seat.handle == "ops":
            return turn.text
        return await turn.step("ask", lambda key: shop.far.request("ops", turn.text, id=key))

    async def test(shop):
        texts = [str(at) for at in range(100)]
        asking = (shop.far.request("dev", text, timeout_s=60) for text in texts)
        assert await asyncio.gather(*asking) == texts

    play(handler, test, company=COMPANY)


@BROKERS
@pytest.mark.certifies(3613)
def test_a_handler_that_would_wait_for_itself_gets_a_clear_error(broker, tmp_path):
    async def handler(shop, turn):
        node = shop.near
        try:
            match turn.text:
                case "consult":
                    await turn.consult("ask", {"ops": "fine", "dev": "again"})
                case "answer":
                    await node.answer("dev", "answer")
                case "conversation":
                    await node.request("dev", "inner", conversation="ada")
                case "place":
                    await turn.step("ask", lambda key: node.request("qa", "inner"))
                case "free":
                    return await node.request("dev", "inner", conversation="bob")
        except NodeRefused as refusal:
            return str(refusal)
        return turn.text

    async def test(shop):
        with pytest.raises(TaskFailed, match="the consult 'ask' is refused: dev would ask itself"):
            await shop.far.request("dev", "consult")
        assert len(shop.turns) == 1  # it is not retried, and `ops` was not asked
        assert "its own task" in await shop.far.request("dev", "answer", id="answer")
        assert "behind this one" in await shop.far.request(
            "dev", "conversation", conversation="ada"
        )
        assert "would wait for itself" in await shop.far.request("qa", "place")
        assert await shop.far.request("dev", "free") == "inner"

    play(handler, test, broker, tmp_path, company=COMPANY)


@pytest.mark.certifies(3613)
def test_a_handler_gets_the_answer_to_a_task_of_its_own_seat_that_has_ended():
    async def handler(shop, turn):
        if turn.text == "first":
            return "42"
        node = shop.near
        return [await node.answer("qa", "a"), await node.request("qa", "first", id="a")]

    async def test(shop):
        await shop.far.request("qa", "first", id="a")
        assert await shop.far.request("qa", "second") == '["42","42"]'

    play(handler, test, company=COMPANY)


@pytest.mark.certifies(3603)
def test_a_handler_can_catch_a_refused_consult():
    async def handler(shop, turn):
        try:
            return await turn.consult("ask", {"nobody": "there?"})
        except AskRefused as refusal:
            return str(refusal)

    async def test(shop):
        await settled(shop.nodes)
        assert "'nobody' is no seat" in await shop.far.request("dev", "x")

    play(handler, test)


async def consulting(turn):
    return await turn.consult("price", {"lead": turn.text})


@pytest.mark.certifies(3603)
def test_an_agent_that_asks_a_third_seat_gives_its_final_answer():
    desk = f"  - {{name: desk, handler: {{python: '{__name__}:consulting'}}}}\n"
    lead = [[offices.ask("dev"), offices.reply("I have asked.")], offices.reply("It costs 7.")]
    office = offices.Office(offices.COMPANY + desk, lead=lead, dev=[offices.reply("7")])

    async def story():
        with pytest.raises(NodeRefused, match="only a Python handler waits"):
            await office.node.signal("lead", "a", "manager", "yes")
        return await office.node.request("desk", "Price?", conversation="ada")

    assert office.play(story) == '{"lead":"It costs 7."}'


@pytest.mark.certifies(3603)
def test_a_crash_after_the_answer_is_stored_loses_nothing_and_asks_once(monkeypatch):
    desk = f"  - {{name: desk, handler: {{python: '{__name__}:consulting'}}}}\n"
    office = offices.Office(offices.COMPANY + desk, lead=[offices.reply("It costs 7.")])
    has_crashed = asyncio.Event()

    def crash(step):
        if step == "after_answer_published" and not has_crashed.is_set():
            office.kill(office.node)
            has_crashed.set()

    async def story():
        await office.node.send("desk", "Price?", id="a")
        async with asyncio.timeout(600):
            await has_crashed.wait()
            await office.start()
            answer = await office.node.answer("desk", "a")
        await asyncio.sleep(120)
        return answer, [one["state"] for one in await office.verb("channel.ls", all=True)]

    monkeypatch.setattr(failpoints, "_armed", {"after_answer_published": None})
    monkeypatch.setattr(failpoints, "_hit", crash)
    assert office.play(story) == ('{"lead":"It costs 7."}', ["closed"])
    assert len(office.requests) == 1
