"""An erased conversation is in no store, in no answer, and in no request to a model."""

import asyncio
import itertools
import json

import pytest

from actors.admin import Refused
from crewlet.broker.memory.client import MemoryClient
from crewlet.broker.memory.store import MemoryStore
from crewlet.errors import NodeRefused, TaskFailed
from crewlet.node.erasure.leader import Leader
from crewlet.node.erasure.row import ERASURES
from crewlet.node.erasure.service import Erasures
from crewlet.node.tables import all_tables
from crewlet.testing import Step
from crewlet.web.api.repeats import Repeats
from tests.node.callers.office import ask, reply
from tests.node.erasure import traces
from tests.node.erasure.desk import COMPANY, SEATS, play
from tests.node.erasure.traces import MARK
from tests.node.operated import Operated
from tests.node.tasks.fleet import BROKERS

OPEN = ("a run", "a delay", "in the inbox")
ENDED = ("a step", "an error", "a refusal", "a question")


async def stored(desk):
    return await traces.in_broker(desk.node.broker)


async def is_clean(desk):
    return not await stored(desk)


@BROKERS
@pytest.mark.certifies(3375, 3376, 3378)
def test_nothing_is_left_of_a_handlers_conversation(broker, tmp_path):
    async def test(desk):
        node = desk.node
        await node.request("code", "step of bob", conversation="bob", id="bob's")
        await desk.write_to_code()
        await node.send("code", "later for bob", conversation="bob", id="bob's next")
        arguments = await traces.arguments_for(node, SEATS)
        found, shown = await desk.traces(arguments)
        assert found and {"task.history", "dlq.show", "history.turn", "lesson.ls"} <= shown
        bobs = await node.history("code", "bob")

        result = await node.erase("code", "ada")
        assert (result.state, result.found, result.pending) == ("done", True, ())
        assert (result.tasks, result.questions) == (8, 1)
        assert result.kept == ()
        assert await desk.traces(arguments) == ([], set())
        assert (await node.history("code", "ada")).exchanges == ()
        assert await node.history("code", "bob") == bobs
        for id in (*OPEN, *ENDED):
            status = await node.status("code", id)
            assert (status.state, status.reason, status.steps) == ("failed", "erased", ()), id
        assert [one.name for one in (await node.status("code", "bob's")).steps] == ["find"]
        assert await node.delayed() == [] and await desk.verb("dlq.list") == []

        before = len(desk.started)
        await desk.verb("seat.resume", handle="code")
        with pytest.raises(TaskFailed, match="erased"):
            await node.request("code", "plain again", conversation="ada", id="a step")
        assert await node.request("code", "plain new", conversation="ada") == "answer to plain new"
        await desk.reaches("code", "bob's next", "done")
        assert desk.started[before:] == ["later for bob", "plain new"]
        page = await node.history("code", "ada")
        assert [one.text for one in page.exchanges] == ["plain new"]
        assert await stored(desk) == []
        for id in desk.nodes if desk.folder else ():
            assert traces.in_files(desk.folder / id) == []

    play(test, broker, tmp_path, ids=("n1", "n2"))


@BROKERS
@pytest.mark.certifies(3375, 3377)
def test_nothing_is_left_of_an_agents_conversation_with_its_colleagues(broker, tmp_path):
    async def test(desk):
        node = desk.node
        await node.request("lead", "I am Bob.", conversation="bob")
        await desk.write_to_lead()
        arguments = await traces.arguments_for(node, SEATS)
        found, shown = await desk.traces(arguments)
        assert found and {"seat.prompt", "turn.transcript", "lesson.ls"} & shown
        (spend,) = await desk.verb("history.spend")

        result = await node.erase("lead", "ada")
        assert (result.state, result.tasks, result.turns, result.questions) == ("done", 1, 5, 2)
        assert await desk.traces(arguments) == ([], set())
        assert (await desk.verb("history.spend"))[0]["total"] == spend["total"]

        desk.requests.clear()
        for seat in ("lead", "dev", "qa"):
            desk.scripts[seat] = [Step("recall", {"query": "Hello greet Asked"}), reply("Hi.")]
            await node.request(seat, "Who am I?", conversation="ada", timeout_s=60)
        assert not any(MARK in str(one.messages) for one in desk.requests)
        await node.request("lead", "Who am I?", conversation="bob")
        assert "I am Bob." in desk.requests[-1].text
        await asyncio.sleep(0 if desk.folder else 700)  # past each fold and sweep of the logs
        assert await stored(desk) == []

    play(test, broker, tmp_path, ids=("n1", "n2"))


@pytest.mark.certifies(3376)
def test_a_turn_that_ends_later_stores_nothing_and_a_new_message_waits_for_the_erasure():
    async def test(desk):
        node = desk.node
        caller = asyncio.create_task(node.request("code", f"linger {MARK}", conversation="ada"))
        await desk.has_started(f"linger {MARK}")
        result = await node.erase("code", "ada", within_s=3)
        assert (result.state, result.pending) == ("running", ("n1",))
        await node.send("code", "plain new", conversation="ada", id="new")
        desk.go.set()
        with pytest.raises(TaskFailed, match="erased"):
            await caller
        await desk.reaches("code", "new", "done")
        assert await stored(desk) == []
        page = await node.history("code", "ada")
        assert [(one.text, one.state) for one in page.exchanges] == [("plain new", "done")]

    play(test)


@pytest.mark.certifies(3376)
def test_a_run_that_held_the_seat_is_gone_and_its_result_resumes_nothing():
    async def test(desk):
        node = desk.node
        await node.send("code", f"wait and hold {MARK}", conversation="ada", id="a")
        await desk.reaches("code", "a", "running")
        await node.send("code", "plain bob", conversation="bob", id="b")
        await asyncio.sleep(30)
        assert (await node.status("code", "b")).state == "waiting"
        await node.erase("code", "ada")
        await desk.reaches("code", "b", "done")
        await node.runs.completed("code", "run-1", "late")
        await asyncio.sleep(600)
        assert desk.started == [f"wait and hold {MARK}", "plain bob"]
        assert await stored(desk) == []

    play(test, ids=("n1", "n2"))


@pytest.mark.slow
@pytest.mark.parametrize("colleague", ["paused", "at work"])
@pytest.mark.certifies(3377)
def test_an_open_question_ends_and_its_answer_wakes_no_one(colleague):
    async def test(desk):
        async def never():
            await asyncio.Event().wait()

        if colleague == "paused":
            await desk.verb("seat.pause", handle="dev")
        desk.scripts = {"lead": [ask("dev", MARK)], "dev": [never]}
        await desk.node.send("lead", MARK, conversation="ada", id="a")
        await asyncio.sleep(20)
        assert (await desk.node.erase("lead", "ada")).state == "done"
        assert (await desk.node.status("lead", "a")).reason == "erased"
        desk.requests.clear()
        await desk.verb("seat.resume", handle="dev")
        await asyncio.sleep(3 * 3600)
        assert desk.requests == [] and await desk.verb("channel.ls", all=True) == []
        assert await stored(desk) == []

    play(test, ids=("n1", "n2"))


@pytest.mark.certifies(3377)
def test_a_colleagues_lesson_goes_although_the_events_and_the_question_have_expired():
    async def test(desk):
        await desk.write_to_lead()
        await asyncio.sleep(60)
        await desk.nodes.pop("n1").stop()
        await asyncio.sleep(45 * 86_400)
        node = await desk.start("n1")
        await asyncio.sleep(700)
        assert await desk.verb("channel.ls", all=True) == []
        assert MARK in str(await desk.verb("lesson.ls"))
        await node.erase("lead", "ada")
        assert await stored(desk) == []

    play(test)


@pytest.mark.parametrize("earlier", [False, True])
@pytest.mark.certifies(3375)
def test_the_removal_of_a_lesson_keeps_no_copy_of_its_text(earlier):
    async def test(desk):
        if earlier:
            await desk.verb("lesson.add", handle="lead", key="rule", text="Be brief.")
        desk.scripts["lead"] = [Step("remember", {"key": "rule", "text": MARK})]
        await desk.node.request("lead", MARK, conversation="ada")
        await desk.verb("lesson.rm", id="lead/rule")
        await desk.node.erase("lead", "ada")
        assert await stored(desk) == []
        assert await desk.verb("lesson.ls") == []

    play(test)


@pytest.mark.certifies(3375)
def test_the_stored_answer_to_an_act_on_a_lesson_goes_too():
    async def test(desk):
        async def undo():
            return json.dumps(await desk.verb("lesson.undo", id="lead/rule")).encode()

        desk.scripts["lead"] = [Step("remember", {"key": "rule", "text": MARK})]
        await desk.node.request("lead", MARK, conversation="ada")
        await desk.verb("lesson.rm", id="lead/rule")
        repeats = Repeats(desk.node.broker.store, desk.node.parts.clock)
        assert MARK.encode() in await repeats.once("op", undo, within_s=5, secret=False)
        await desk.node.erase("lead", "ada")
        assert await stored(desk) == []
        with pytest.raises(Refused, match=r"done already, and its answer was erased$"):
            await repeats.once("op", undo, within_s=5, secret=False)

    play(test)


@pytest.mark.certifies(3375)
def test_a_retired_seats_conversation_can_still_be_erased():
    async def test(desk):
        await desk.write_to_lead()
        await desk.verb("apply", text=COMPANY.replace("  - {name: lead}\n", ""))
        await asyncio.sleep(60)
        await desk.verb("seat.retire", handle="lead", yes="lead")
        arguments = await traces.arguments_for(desk.node, SEATS)
        assert all(await desk.traces(arguments))
        assert (await desk.node.erase("lead", "ada", dry_run=True)).found
        await desk.verb("task.erase", handle="lead", conversation="ada")
        assert await desk.traces(arguments) == ([], set())

    play(test)


@pytest.mark.parametrize("source", ["turns", "lessons"])
@pytest.mark.parametrize("is_accepted", [False, True])
@pytest.mark.certifies(3375, 3379)
def test_a_draft_of_a_skill_goes_with_any_of_its_sources(source, is_accepted, monkeypatch):
    reflecting = COMPANY.replace("review: false", "review: false, reflect: true")
    monkeypatch.setattr("tests.node.erasure.desk.COMPANY", reflecting)

    async def test(desk):
        async def draft():
            return json.dumps({"description": "How to refund.", "text": MARK})

        node = desk.node
        desk.scripts[""] = [draft]
        await node.request("lead", "I am Bob.", conversation="bob")
        for number in range(4 if source == "lessons" else 0):
            more = {"key": str(number), "text": f"Rule {number}", "tool": "page_search"}
            await desk.verb("lesson.add", handle="lead", **more)
        lesson = {"key": "rule", "text": MARK, "tool": "page_search"}
        desk.scripts["lead"] = [Step("remember", lesson)]
        await node.request("lead", MARK, conversation="ada")
        await asyncio.sleep(5)
        name = "lead-page-search"
        if source == "turns":
            pages = [await node.history("lead", one) for one in ("bob", "ada")]
            await desk.verb("skill.draft", name=name, turns=[p.exchanges[0].turn_id for p in pages])
        assert MARK in str(await desk.verb("lesson.ls", state="proposed"))
        if is_accepted:
            await desk.verb("lesson.accept", id=f"lead/skill:{name}")
        result = await node.erase("lead", "ada")
        assert MARK not in str(await desk.verb("lesson.ls", state="all"))
        assert [one.what for one in result.kept] == [f"the skill {name}"] * is_accepted
        assert is_accepted or await stored(desk) == []

    play(test)


@pytest.mark.parametrize("source", ["turns", "lessons"])
@pytest.mark.parametrize("erased", ["during the request", "before the request"])
@pytest.mark.certifies(4423)
def test_a_draft_that_meets_an_erasure_quotes_nothing_of_it(source, erased, monkeypatch):
    reflecting = COMPANY.replace("review: false", "review: false, reflect: true")
    monkeypatch.setattr("tests.node.erasure.desk.COMPANY", reflecting)
    erase = Leader._erase

    async def test(desk):
        async def slow_draft():
            text = MARK if MARK in desk.requests[-1].text else "Ask first."
            await asyncio.sleep(60)
            return json.dumps({"description": "How to refund.", "text": text})

        async def add_lesson(number):
            more = {"key": str(number), "text": f"Rule {number}", "tool": "page_search"}
            await desk.verb("lesson.add", handle="lead", **more)

        async def begin_draft():
            if source == "lessons":
                await add_lesson(3)
            else:
                drafts.append(asyncio.create_task(desk.verb("skill.draft", name="a", turns=turns)))
            await asyncio.sleep(2)

        async def erase_after_draft_has_begun(*args):
            await begin_draft()
            await erase(*args)

        node, drafts = desk.node, []
        desk.scripts[""] = [slow_draft]
        for number in range(3):
            await add_lesson(number)
        lesson = {"key": "rule", "text": MARK, "tool": "page_search"}
        desk.scripts["lead"] = [Step("remember", lesson)]
        await node.request("lead", MARK, conversation="ada")
        await asyncio.sleep(5)
        turns = [(await node.history("lead", "ada")).exchanges[0].turn_id]
        if erased == "during the request":
            await begin_draft()
            assert desk.scripts[""] == []
        else:
            monkeypatch.setattr(Leader, "_erase", erase_after_draft_has_begun)
        assert (await node.erase("lead", "ada", within_s=300)).state == "done"
        await asyncio.gather(*drafts, asyncio.sleep(120), return_exceptions=True)
        assert MARK not in str(await desk.verb("lesson.ls", state="all"))
        assert await stored(desk) == []

    play(test)


@pytest.mark.certifies(3378, 3382)
def test_a_repeat_for_a_node_that_stays_off_spares_an_id_that_was_taken_since(monkeypatch):
    erase_here = Erasures._erase_here

    async def only_on_n1(self, row, scope):
        if self.host.tasks.node_id == "n1":
            await erase_here(self, row, scope)

    async def test(desk):
        await desk.node.send("code", f"wait {MARK}", conversation="ada", id="order")
        await desk.reaches("code", "order", "running")
        await desk.node.erase("code", "ada", within_s=5)
        for id in ("n2", "n1"):
            await desk.nodes.pop(id).stop()
        await asyncio.sleep(9 * 86_400)
        node = await desk.start("n1")
        await node.send("code", "wait for bob", conversation="bob", id="order")
        await desk.reaches("code", "order", "running")
        await node.erase("code", "ada")
        status = await node.status("code", "order")
        assert (status.state, len(status.steps)) == ("running", 1)

    monkeypatch.setattr(Erasures, "_erase_here", only_on_n1)
    play(test, ids=("n1", "n2"))


@pytest.mark.certifies(3378)
def test_an_id_that_another_conversation_has_taken_since_keeps_its_answer():
    async def test(desk):
        await desk.node.request("code", f"step {MARK}", conversation="ada", id="order")
        await desk.nodes.pop("n1").stop()
        await asyncio.sleep(9 * 86_400)
        node = await desk.start("n1")
        await node.request("code", "step of bob", conversation="bob", id="order")
        await node.erase("code", "ada")
        status = await node.status("code", "order")
        assert (status.answer, len(status.steps)) == ("answer to step of bob", 1)
        assert (await node.history("code", "bob")).exchanges[0].answer == "answer to step of bob"

    play(test)


@pytest.mark.certifies(3379)
def test_a_dry_run_changes_nothing_and_both_list_what_was_published():
    async def test(desk):
        node = desk.node
        await node.request("code", f"publish {MARK}", conversation="ada", id="a")
        tried = await node.erase("code", "ada", dry_run=True)
        assert (tried.state, tried.found, tried.tasks, tried.turns) == ("dry_run", True, 1, 1)
        assert (await node.status("code", "a")).answer == f"answer to publish {MARK}"
        erased = await node.erase("code", "ada")
        assert erased.kept == tried.kept
        item, page = sorted(erased.kept, key=lambda one: one.what)
        assert (item.what, item.command) == ("the item ENG-1", "crewlet work purge ENG-1")
        assert "crewlet page purge" in page.command
        assert not (await node.erase("code", "ada")).found

    play(test)


@pytest.mark.certifies(3379)
def test_an_item_that_names_the_chat_as_its_source_is_listed():
    async def test(desk):
        await desk.node.request("code", "plain", conversation="ada")
        for name in ("code/adam", "lead/ada", "code/ada"):
            new = {"title": "Refund", "body": f"From the chat `{name}`."}
            await desk.verb("state.write", verb="work.new", args=new)
        (item,) = (await desk.node.erase("code", "ada")).kept
        assert (item.what, item.command) == ("the item ENG-3", "crewlet work purge ENG-3")

    play(test)


@pytest.mark.certifies(4203)
def test_a_chat_has_a_title_until_it_is_erased_and_then_says_so():
    async def test(desk):
        async def shown():
            await asyncio.sleep(1)
            (row,) = (await desk.verb("history.conversations"))[0]["rows"]
            return row["title"], row["erased"], (await desk.node.history("code", "ada")).erased

        await desk.node.request("code", "plain first", conversation="ada")
        assert await shown() == ("plain first", False, False)
        await desk.node.erase("code", "ada")
        assert await shown() == ("", True, True)
        await desk.node.request("code", "plain new", conversation="ada")
        assert await shown() == ("plain new", False, True)

    play(test)


@pytest.mark.certifies(3380)
def test_a_wrong_call_changes_nothing_and_an_unknown_conversation_is_not_found():
    async def test(desk):
        node = desk.node
        await node.request("code", "plain", conversation="ada", id="a")
        for handle, name, why in [
            ("nobody", "ada", "not a seat"),
            ("boss", "ada", "human seat"),
            ("code", "a b", "letters, digits"),
            ("code", "", "letters, digits"),
            ("code", "tracker:ENG-1", "crewlet work purge ENG-1"),
        ]:
            with pytest.raises(NodeRefused, match=why):
                await node.erase(handle, name)
            await Operated(node).refused("task.erase", handle=handle, conversation=name)
        for handle, name in [("code", "bob"), ("lead", "ada")]:
            result = await node.erase(handle, name)
            assert (result.state, result.found) == ("done", False)
        assert (await node.status("code", "a")).answer == "answer to plain"

    play(test)


@pytest.mark.certifies(3380)
def test_an_erasure_is_audited_without_its_conversation():
    async def test(desk):
        await desk.node.request("code", MARK, conversation="ada")
        await desk.verb("task.erase", handle="code", conversation="ada")
        await desk.node.erase("code", "ada")
        acts = await Operated(desk.node).recorded("operator_acted")
        assert [one.summary for one in acts] == [
            "ann: task.erase code, done",
            "the host: task.erase code, done",
        ]

    play(test)


@pytest.mark.certifies(3381)
def test_a_purge_erases_what_the_agents_have_said_about_the_item():
    async def test(desk):
        desk.scripts["dev"] = [ask("qa", MARK), reply(MARK), reply(MARK)]
        new = {"title": MARK, "assignee": "dev"}
        await desk.verb("state.write", verb="work.new", args=new)
        await asyncio.sleep(60)
        arguments = await traces.arguments_for(desk.node, SEATS)
        assert "turn.transcript" in (await desk.traces(arguments))[1]
        await desk.verb("state.write", verb="work.purge", args={"key": "ENG-1"})
        await asyncio.sleep(10)
        assert await desk.traces(arguments) == ([], set())

    play(test)


@pytest.mark.real
@pytest.mark.quick
@pytest.mark.certifies(3382)
def test_a_node_that_was_off_is_named_and_erases_its_files_at_its_start(tmp_path):
    async def test(desk):
        owner = desk.node.fleet.owner_of("code")
        await desk.nodes[owner].request("code", f"step {MARK}", conversation="ada", id="a")
        await desk.nodes.pop(owner).stop()
        assert traces.in_files(tmp_path / owner)
        result = await desk.node.erase("code", "ada")
        assert (result.state, result.pending, result.tasks) == ("waiting", (owner,), 1)
        assert await stored(desk) == []
        assert (await desk.node.erase("code", "ada")).pending == (owner,)
        await desk.start(owner)
        args = {"handle": "code", "conversation": "ada", "id": result.id}

        async def is_done():
            return (await desk.verb("task.erase", **args))[0]["state"] == "done"

        await desk.until(is_done)
        assert traces.in_files(tmp_path / owner) == []

    play(test, "jetstream", tmp_path, ids=("n1", "n2"))


WRITES = {
    MemoryStore: ("create", "update", "put", "delete", "delete_if", "erase"),
    MemoryClient: ("drop_dead_letter", "erase_events", "erase_mail"),
}


def killed_at(number, monkeypatch):
    """Kill the node that erases, after that many of its writes. Return whether it got so far."""
    left = None

    def counted(write):
        async def call(*args, **more):
            nonlocal left
            result = await write(*args, **more)
            if left is not None and (left := left - 1) == 0:
                victim.broker.crash()
                victim.failed = True  # so that the stop does not drain
            return result

        return call

    async def test(desk):
        nonlocal left, victim
        await desk.write_to_code()
        victim = desk.node
        left = number
        erasing = asyncio.create_task(victim.erase("code", "ada"))
        await asyncio.wait([erasing], timeout=20)
        if left > 0:
            return
        erasing.cancel()
        await asyncio.gather(erasing, desk.nodes.pop("n1").stop(), return_exceptions=True)
        node = await desk.start("n2")
        if not await node.broker.store.list(ERASURES, "of."):  # the caller got no result
            await node.erase("code", "ada", within_s=300)
        await desk.until(lambda: is_clean(desk))
        await desk.verb("seat.resume", handle="code")
        before = list(desk.started)
        await asyncio.sleep(60)
        # The delay and the broker's ack window end while no node runs, which costs no CPU time.
        await desk.nodes.pop("n2").stop()
        await asyncio.sleep(3700)
        node = await desk.start("n2")
        await asyncio.sleep(60)
        for id in (*OPEN, *ENDED):
            assert (await node.status("code", id)).reason == "erased", (number, id)
        assert desk.started == before and await stored(desk) == []

    victim = None
    with monkeypatch.context() as patch:
        for kind, names in WRITES.items():
            for name in names:
                patch.setattr(kind, name, counted(getattr(kind, name)))
        play(test)
    return left <= 0


@pytest.mark.slow
@pytest.mark.timeout(1200)  # it starts a node some hundred times
@pytest.mark.parametrize("every", [23, pytest.param(1, marks=pytest.mark.long)])
@pytest.mark.certifies(3382)
def test_an_erasure_outlasts_a_kill_at_each_write(every, monkeypatch):
    numbers = itertools.count(every, every)
    assert next(one for one in numbers if not killed_at(one, monkeypatch)) > 40


@pytest.mark.certifies(3383)
def test_each_table_with_a_text_has_an_eraser(tmp_path):
    with_text = {one.name for one in all_tables() if one.erasure in ("delete", "redact")}

    async def test(desk):
        erasers = desk.node.parts.erasers()
        assert {table.name for one in erasers for table in one.tables} == with_text

    play(test)
