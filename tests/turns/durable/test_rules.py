"""A crash changes no result: early results, calls inside steps, errors, and damaged rows."""

import asyncio
import threading
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

import pytest
from pydantic import BaseModel

from crewlet import Nak, Node, Suspend
from crewlet.agents.tools.toolbox import Toolbox
from crewlet.broker.coordination.unreadable import still_unreadable
from crewlet.common.task_arguments import task_text
from crewlet.company import parse_company
from crewlet.errors import NodeRefused, StoreUnavailable, TaskFailed
from crewlet.turns.durable.journal import MAX_STORE_TRIES
from crewlet.turns.durable.rows import STEPS, TaskSteps
from crewlet.turns.runs.early import EARLY, erase_unclaimed
from tests.agents.sessions import Board
from tests.node.tasks.fleet import BROKERS
from tests.turns.durable.shop import DAY_S, play


async def two_managers(shop, turn):
    event = turn.events[0]
    if event.type == "task_assigned":
        await shop.go.wait()
        return Suspend("first", holds_seat=False)
    first = await turn.step("first", lambda key: event.body)
    if event.metadata["run_id"] == "first":
        return Suspend("second", holds_seat=False)
    return f"{first} {event.body}"


@BROKERS
@pytest.mark.certifies(3606)
def test_an_early_result_is_stored_and_the_first_counts(broker, tmp_path):
    async def test(shop):
        for id, (first, second) in {"a": ("no", "1"), "b": ("maybe", "2")}.items():
            shop.go.clear()
            await shop.far.send("dev", "x", id=id)
            await shop.tried(id)
            await shop.far.runs.completed("dev", "second", second)
            await shop.far.runs.completed("dev", "first", first)
            await asyncio.sleep(20 * 60 if shop.is_virtual else 0)
            shop.go.set()
            await shop.far.runs.completed("dev", "first", "yes")
            assert await shop.far.answer("dev", id) == f"{first} {second}"
            await shop.drained()

    play(two_managers, test, broker, tmp_path, ("n1", "n2"))


@pytest.mark.certifies(3606)
def test_an_early_result_lasts_as_long_as_its_task_and_answers_no_later_one():
    async def test(shop):
        shop.go.set()
        await shop.far.send("dev", "x", id="a", conversation="ada")
        await shop.far.runs.completed("dev", "second", "early")
        await shop.later(40)
        await shop.far.runs.completed("dev", "first", "late")
        assert await shop.far.answer("dev", "a") == "late early"
        await shop.far.runs.completed("dev", "first", "a repeat")
        await shop.later(3)
        await shop.far.send("dev", "x", id="b", conversation="ada")
        await shop.reaches("b", "running", "waits for the run first")
        await shop.far.runs.completed("dev", "second", "secret")
        await asyncio.sleep(1)
        await shop.far.erase("dev", "ada")
        assert await EARLY.keys(shop.far.broker.store) == []

    play(two_managers, test)


@pytest.mark.certifies(4461)
def test_a_node_forgets_the_early_results_that_a_sweep_has_erased():
    async def test(shop):
        shop.go.set()
        for day in range(6):
            await erase_unclaimed(shop.far.broker.store, lambda seat, at: False)
            for number in range(50):
                await shop.far.runs.completed("dev", f"{day}-{number}" if number else "first", "1")
            await shop.drained()
            await asyncio.sleep(5)
        assert 50 <= len(shop.near.runs._control.early._ids["dev"]) <= 200
        await shop.far.runs.completed("dev", "second", "2")
        assert await shop.far.request("dev", "x", timeout_s=60) == "1 2"

    play(two_managers, test)


@BROKERS
@pytest.mark.certifies(3607)
def test_a_question_belongs_to_its_step(broker, tmp_path):
    async def handler(shop, turn):
        if turn.seat.handle == "ops":
            shop.keys[turn.text].append("")
        elif turn.events[0].type == "task_assigned":
            await turn.step("one", lambda key: turn.ask("ops", "first"))
            if turn.attempt == 1:
                raise OSError("down")
            await turn.step("two", lambda key: turn.ask("ops", "second"))

    async def test(shop):
        await shop.far.request("dev", "x")
        await shop.called("second")
        assert shop.calls == {"first": 1, "second": 1}

    play(handler, test, broker, tmp_path)


@BROKERS
@pytest.mark.certifies(3607)
def test_a_tool_call_belongs_to_its_step(broker, tmp_path, monkeypatch):
    board = Board()
    monkeypatch.setattr(Toolbox, "tools", lambda _, turn: board.tools(turn))
    monkeypatch.setattr(Toolbox, "call", lambda _, *args: board.call(*args))

    async def handler(shop, turn):
        async def charge(key):
            result = await turn.call_tool("comment", {"usd": 10})
            if len(shop.turns) == 2 and len(board.effects) == 3:
                raise OSError("after the call")
            return result.text

        receipts = [await charge("outside a step")]
        for number in range(3):
            receipts.append(await turn.step(f"charge {number}", charge))
            if len(shop.turns) == 1:
                raise OSError("between two steps")
            await turn.sleep(f"rest {number}", 0.01 * number)
        return receipts

    async def test(shop):
        answer = await shop.far.request("dev", "x", conversation="ada")
        assert answer == '["effect 1","effect 2","effect 3","effect 4"]'
        assert len(board.effects) == 4

    play(handler, test, broker, tmp_path)


class Declined(Exception):
    def __init__(self, code, *, response):
        super().__init__(f"declined with {code}")
        self.code, self.response = code, response


def failing_once(shop, name, error):
    def call(key):
        shop.keys[name].append(key)
        if len(shop.keys[name]) == 1:
            raise error

    return call


@BROKERS
@pytest.mark.certifies(3608)
def test_an_error_that_the_handler_has_gone_past_comes_again(broker, tmp_path):
    async def handler(shop, turn):
        how = "card"
        try:
            await turn.step("card", failing_once(shop, "card", Declined(51, response=object())))
        except Declined as error:
            how = f"invoice after {error} ({error.code})"
            await turn.step("invoice", failing_once(shop, "invoice", OSError("down")))
        await turn.wait("manager")
        return how

    async def test(shop):
        await shop.far.send("dev", "x", id="a")
        await shop.waits("a")
        await shop.restart()
        await shop.far.signal("dev", "a", "manager", "yes")
        assert await shop.far.answer("dev", "a") == "invoice after declined with 51 (51)"
        assert shop.calls == {"card": 1, "invoice": 2}

    play(handler, test, broker, tmp_path)


@BROKERS
@pytest.mark.certifies(3608)
def test_an_error_that_leaves_after_a_later_step_fails_at_once_until_a_retry(broker, tmp_path):
    async def handler(shop, turn):
        try:
            await turn.step("card", failing_once(shop, "card", OSError("down")))
        except OSError as error:
            await turn.step("note", shop.effect("note"))
            raise RuntimeError("no payment") from error
        return "paid"

    async def test(shop):
        with pytest.raises(TaskFailed, match="the step 'card' raised, and a later step had"):
            await shop.far.request("dev", "x", id="a")
        assert len(shop.turns) == 1
        await shop.far.retry("dev", "a")
        assert await shop.far.answer("dev", "a") == "paid"
        assert shop.calls == {"card": 2, "note": 1}

    play(handler, test, broker, tmp_path)


@pytest.mark.certifies(4670)
@pytest.mark.parametrize("task_id", ["", "of a client"])
def test_no_fallback_follows_an_outage_of_this_node_also_if_it_is_wrapped_and_lasts(task_id):
    async def handler(shop, turn):
        def card(key):
            outage = StoreUnavailable("down")
            outage.id = task_id
            other = StoreUnavailable("far away")
            other.id = "of another client"
            raise OSError("not paid") from ExceptionGroup("both", [outage, other])

        with suppress(OSError):
            return await turn.step("card", card)
        return await turn.step("invoice", lambda key: "invoiced")

    async def test(shop):
        if task_id:
            assert await shop.far.request("dev", "x") == "invoiced"
        else:
            with pytest.raises(TaskFailed, match="the step 'card' was interrupted: down"):
                await shop.far.request("dev", "x")

    play(handler, test)


@pytest.mark.certifies(4670)
@pytest.mark.parametrize("outer", ["returns", "raises"])
@pytest.mark.parametrize("outage", ["in the function", "in the write"])
def test_no_fallback_follows_an_outage_that_the_step_around_has_caught(outage, outer, monkeypatch):
    add = TaskSteps.add
    failures = iter(range(MAX_STORE_TRIES if outage == "in the write" else 0))

    async def flaky_add(steps, key, new, fence):
        if new.row.name == "card" and next(failures, None) is not None:
            raise StoreUnavailable("down")
        return await add(steps, key, new, fence)

    async def handler(shop, turn):
        def card(key):
            shop.keys["card"].append(key)
            if outage == "in the function" and shop.calls["card"] == 1:
                raise StoreUnavailable("down")
            return "paid"

        async def pay(key):
            with suppress(Exception):
                return await turn.step("card", card)
            if outer == "raises":
                raise OSError("not paid")
            return None

        with suppress(OSError):
            if paid := await turn.step("pay", pay):
                return paid
        return await turn.step("invoice", shop.effect("invoice", "invoiced"))

    async def test(shop):
        assert await shop.far.request("dev", "x") == "paid"
        assert shop.calls == {"card": 2}

    monkeypatch.setattr(TaskSteps, "add", flaky_add)
    play(handler, test)


@pytest.mark.certifies(4670)
def test_a_step_whose_inner_step_an_outage_has_cut_is_undone_whatever_it_has_raised():
    async def handler(shop, turn):
        async def card(key):
            shop.keys["card"].append(key)
            if shop.calls["card"] == 1:
                await shop.far.cancel("dev", "a")
                raise StoreUnavailable("down")

        async def pay(key):
            with suppress(Exception):
                return await turn.step("card", card)
            raise OSError("not paid")

        await turn.step("pay", pay, undo=shop.undo("pay"))

    async def test(shop):
        await shop.far.send("dev", "x", id="a")
        assert (await shop.reaches("a", "failed")).reason == "cancelled"
        assert shop.undone == [("pay", None)]

    play(handler, test)


@pytest.mark.certifies(3608)
def test_an_error_is_forgotten_if_no_later_step_has_finished_or_it_is_the_nodes_own():
    async def handler(shop, turn):
        with suppress(StoreUnavailable):
            await turn.step("own", failing_once(shop, "own", StoreUnavailable("down")))
        try:
            await turn.step("card", failing_once(shop, "card", OSError("down")))
        except OSError as first:
            try:
                await turn.step("invoice", failing_once(shop, "invoice", KeyError("x")))
            except KeyError:
                raise first from None
        return "paid"

    async def test(shop):
        assert await shop.far.request("dev", "x") == "paid"
        assert shop.calls == {"own": 2, "card": 2, "invoice": 1}

    play(handler, test)


@pytest.mark.certifies(3608)
def test_the_steps_of_a_sibling_branch_do_not_count_as_going_past_an_error():
    async def handler(shop, turn):
        async def sibling():
            await turn.step("one", lambda key: asyncio.sleep(0))
            await turn.step("two", shop.effect("two"))

        await asyncio.gather(sibling(), turn.step("card", failing_once(shop, "card", OSError())))
        return "paid"

    async def test(shop):
        assert await shop.far.request("dev", "x") == "paid"
        assert shop.calls == {"card": 2, "two": 1}

    play(handler, test)


@pytest.mark.certifies(3608)
def test_a_step_that_timed_out_before_a_fallback_does_not_run_again():
    async def handler(shop, turn):
        async def card(key):
            shop.keys["card"].append(key)
            await asyncio.sleep(60 if len(shop.turns) == 1 else 0)

        try:
            await asyncio.wait_for(turn.step("card", card), 5)
            how = "card"
        except TimeoutError:
            how = await turn.step("invoice", shop.effect("invoice", "invoice"))
        await turn.sleep("rest", 60)
        return how

    async def test(shop):
        assert await shop.far.request("dev", "x") == "invoice"
        assert shop.calls == {"card": 1, "invoice": 1}

    play(handler, test)


@pytest.mark.real
@pytest.mark.certifies(3615)
def test_the_late_result_of_a_thread_is_stored_when_a_task_group_cancels_its_step(tmp_path):
    cancelled = threading.Event()

    async def handler(shop, turn):
        def slow(name, key):
            cancelled.wait(30)
            shop.keys[name].append(key)

        async def fail(key):
            await shop.until(lambda: asyncio.sleep(0, len(turn.desk.used_steps._running) == 4))
            if turn.attempt == 1:
                raise OSError("down")

        try:
            async with asyncio.TaskGroup() as group:
                for name in "abc":
                    group.create_task(turn.step(name, partial(asyncio.to_thread, slow, name)))
                group.create_task(turn.step("d", fail if turn.attempt == 1 else str))
        finally:
            cancelled.set()

    async def test(shop):
        await shop.far.request("dev", "x")
        assert (len(shop.turns), shop.calls) == (2, {"a": 1, "b": 1, "c": 1})

    play(handler, test, "jetstream", tmp_path)


@pytest.mark.parametrize("damage", ["lost", "garbled"])
@pytest.mark.certifies(3616)
def test_a_task_with_a_damaged_step_fails_alone_and_an_alarm_names_the_row(damage, monkeypatch):
    async def handler(shop, turn):
        await turn.step("pay", shop.effect(f"pay {turn.text}"))
        return turn.text == "other" or await turn.wait("manager")

    async def test(shop):
        await shop.far.send("dev", "x", id="a")
        await shop.waits("a")
        await shop.restart()
        store = shop.far.broker.store
        (key,) = [key for key in await STEPS.keys(store) if key.count(".") == 3]
        get = store.get
        if damage == "lost":  # the server lists a message whose checksum fails, but has no value
            monkeypatch.setattr(
                store, "get", lambda *at: asyncio.sleep(0) if key in at else get(*at)
            )
        else:
            await store.put(STEPS.bucket, key, b"\xff")
        await shop.far.signal("dev", "a", "manager", "yes")
        assert await shop.far.request("dev", "other", timeout_s=5) == "true"
        status = await shop.reaches("a", "failed")
        assert "the step 'pay' cannot go on, and is not repeated" in status.reason
        assert await still_unreadable(store) == (f"steps/{key}",)
        assert shop.calls == {"pay x": 1, "pay other": 1}

    play(handler, test)


@BROKERS
@pytest.mark.parametrize("delay_s", [0, DAY_S])
@pytest.mark.certifies(3610)
def test_an_id_names_one_task(delay_s, broker, tmp_path):
    async def handler(shop, turn):
        return f"the account of {turn.text}"

    async def test(shop):
        sends = (shop.far.send("dev", who, id="7", delay_s=delay_s) for who in ("ada", "bob"))
        results = await asyncio.gather(*sends, return_exceptions=True)
        refused = [isinstance(one, NodeRefused) for one in results]
        assert sorted(refused) == [False, True]
        first = ("ada", "bob")[refused.index(False)]
        await shop.far.reschedule("dev", "7", delay_s=0)
        assert await shop.far.answer("dev", "7") == f"the account of {first}"
        assert await shop.far.request("dev", first, id="7") == f"the account of {first}"
        for text, conversation in (("eve", ""), (first, "other")):
            with pytest.raises(NodeRefused, match="another text or conversation"):
                await shop.far.request("dev", text, id="7", conversation=conversation)
        with pytest.raises(NodeRefused, match="has no task '8'"):
            await shop.far.answer("dev", "8")

    play(handler, test, broker, tmp_path)


@dataclass
class Tagged:
    tags: frozenset[int]


class TaggedModel(BaseModel):
    tags: set[int]


@pytest.mark.certifies(4460)
@pytest.mark.parametrize(
    "make",
    [
        lambda tags: {"tags": set(tags)},
        lambda tags: Tagged(frozenset(tags)),
        lambda tags: TaggedModel(tags=tags),
    ],
)
def test_a_repeat_may_have_the_members_of_a_set_in_another_order(make):
    assert list({*range(0, 9, 8)}) != list(
        {*range(8, -1, -8)}
    )  # as a set of texts is in another process

    async def handler(shop, turn):
        return turn.text

    async def test(shop):
        await shop.far.send("dev", make([8, 0]), id="7")
        assert await shop.far.request("dev", make([0, 8]), id="7") == '{"tags":[0,8]}'

    play(handler, test)


@pytest.mark.certifies(4460)
def test_a_set_within_a_set_has_a_fixed_order_too():
    for tags in ([8, 0], [0, 8]):
        assert task_text({frozenset(tags), frozenset([1])}) == "[[0,8],[1]]"
        assert task_text({("a", frozenset(tags))}) == '[["a",[0,8]]]'


@pytest.mark.certifies(4373)
@pytest.mark.parametrize("delay_s", [0, 5])
def test_a_repeat_may_have_its_keys_in_another_order(delay_s):
    async def handler(shop, turn):
        return turn.text

    async def test(shop):
        await shop.far.send("dev", {"b": [{"y": 1.5, "x": 2}], "a": 1}, id="7", delay_s=delay_s)
        answer = await shop.far.request("dev", {"a": 1, "b": [{"x": 2, "y": 1.5}]}, id="7")
        assert answer == '{"b":[{"y":1.5,"x":2}],"a":1}'
        others = [
            ("[1,2]", "[2,1]"),
            ('{"a":1}', '{"a":"1"}'),
            ('{"a":1}', '{"a":true}'),
            ('{"a":1}', '[["a",1]]'),
            ('{"a":0.10000000000000000001}', '{"a":0.1}'),
            ('{"a":1,"a":2}', '{"a":2}'),
            ('{"a":"\\ud800"}', '{"a":"\\ud801"}'),
            ("{a", "{b"),
            ("[" * 5_000 + "]" * 5_000, "[]"),
        ]
        for number, (first, other) in enumerate(others):
            await shop.far.send("dev", first, id=f"n{number}", delay_s=delay_s)
            with pytest.raises(NodeRefused, match="another text or conversation"):
                await shop.far.send("dev", other, id=f"n{number}")

    play(handler, test)


@pytest.mark.certifies(3608)
def test_a_failure_after_a_step_in_finally_says_how_to_have_a_retry():
    def charge(key):
        raise ConnectionError("down")

    async def handler(shop, turn):
        try:
            return await turn.step("charge", charge)
        finally:
            await turn.step("audit", shop.effect("audit"))

    async def test(shop):
        with pytest.raises(TaskFailed, match=r"'charge' raised.*retry inside the step's function"):
            await shop.far.request("dev", "x", id="7")
        assert len(shop.turns) == 1

    play(handler, test)


@pytest.mark.certifies(3612)
def test_an_answer_that_a_run_has_not_taken_stays_in_its_conversation():
    async def handler(shop, turn):
        return Suspend("job", holds_seat=False) if turn.text == "x" else None

    async def test(shop):
        await shop.far.send("dev", "x", id="a", conversation="ada")
        await shop.reaches("a", "running", "waits for the run job")
        await shop.far.runs.asks("dev", "job", "Which?")
        await asyncio.sleep(1)
        await shop.verb("run.answer", handle="dev", run_id="job", text="my address")
        await shop.far.runs.completed("dev", "job", "built")
        await shop.drained()
        (turn,) = (turn for turn in shop.turns if turn.text == "my address")
        assert turn.conversation.conversation_identity == "chat:ada"

    play(handler, test)


@pytest.mark.real
@pytest.mark.certifies(3616)
def test_a_step_that_is_damaged_in_the_brokers_files_fails_its_task_alone(tmp_path):
    company = parse_company("{name: Acme, roles: [{name: dev}]}")
    paid = []

    async def handler(turn):
        await turn.step("pay", lambda key: paid.append(turn.task_ids) or f"receipt-{turn.task_ids}")
        return Suspend("job", holds_seat=False) if turn.text == "x" else "done"

    async def main():
        async with Node(company, turn=handler, data=tmp_path, web=False) as node:
            await node.send("dev", "x", id="a")
            await node.request("dev", "first", id="b")
        (file,) = (one for one in tmp_path.rglob("*.blk") if b"receipt-('a" in one.read_bytes())
        # Two bytes, because the node would repair one.
        file.write_bytes(file.read_bytes().replace(b"receipt-('a", b"Receipt-('c"))
        async with Node(company, turn=handler, data=tmp_path, web=False) as node:
            await node.runs.completed("dev", "job", "built")
            with pytest.raises(TaskFailed, match="is not repeated"):
                await node.answer("dev", "a", timeout_s=60)
            assert await node.request("dev", "second", id="c") == "done"
            assert len(await still_unreadable(node.broker.store)) == 1

    asyncio.run(main())
    assert paid == [("a",), ("b",), ("c",)]


def test_a_step_that_a_group_cancels_for_a_passing_error_runs_in_the_retry():
    """The error is no step's, so the retry does not get it, and would never cancel that step."""

    async def handler(shop, turn):
        async def read():
            await turn.step("find", shop.effect("find"))
            if turn.attempt == 1:
                raise ConnectionError("the database has gone")

        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(read())
                group.create_task(turn.step("slow", lambda key: asyncio.sleep(5, "made")))
        finally:
            await turn.step("log", shop.effect("log"))
        return "done"

    async def test(shop):
        assert await shop.far.request("dev", "go", timeout_s=60) == "done"

    play(handler, test)


@pytest.mark.certifies(3326)
def test_the_error_of_a_task_that_is_awaited_after_other_steps_is_retried():
    async def handler(shop, turn):
        mail = asyncio.create_task(turn.step("mail", failing_once(shop, "mail", OSError("down"))))
        await asyncio.sleep(1)
        await turn.step("pay", shop.effect("pay"))
        await mail
        return "done"

    async def test(shop):
        assert await shop.far.request("dev", "x") == "done"
        assert shop.calls == {"mail": 2, "pay": 1}

    play(handler, test)


@pytest.mark.certifies(4371)
def test_a_failure_that_is_returned_for_a_stored_error_names_the_step():
    async def handler(shop, turn):
        try:
            return await turn.step("card", failing_once(shop, "card", OSError("down")))
        except OSError:
            await turn.step("tell", shop.effect("tell"))
            return Nak("the bank is down", retry=turn.attempt == 1)

    async def test(shop):
        with pytest.raises(TaskFailed, match=r"the step 'card' does not run again.*bank is down"):
            await shop.far.request("dev", "x")
        assert shop.calls == {"card": 1, "tell": 1}

    play(handler, test)
