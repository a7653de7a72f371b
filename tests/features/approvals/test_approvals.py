"""A call waits for a person's verdict, which only an approver can give and one call can use."""

import asyncio

import pytest

from crewlet.agents.models.reply import Call
from crewlet.errors import StoreUnavailable
from crewlet.features.approvals.notify import Notifier
from crewlet.features.approvals.wording import still_waits
from crewlet.turn import Nak, Suspend
from crewlet.turns.context import node_context
from crewlet.turns.runs.finish import RunFinisher
from tests.features.approvals.office import MERGE, Office, approvals, in_office

MADE = [("dev", MERGE.arguments)]
YES = "crewlet approve"


@pytest.mark.certifies(292)
def test_only_the_command_of_an_approver_in_the_conversation_approves() -> None:
    async def test(office: Office) -> None:
        await office.say("stranger", "@dev merge it")
        (row,) = await office.waiting()
        assert (row["waits_for"], row["holds"]) == ("ada", False)
        yes = await office.yes()
        for by, text in [
            ("stranger", YES),
            *((by, yes) for by in ("stranger", "bob", "ops", "ada[bot]")),
            ("ada", YES),
            *(("ada", words) for words in ("yes", "Yes please", "approve", f"yes {row['run_id']}")),
            ("ada", f"{yes}, but not before Monday"),
            ("ada", f"> {yes}"),
            ("ada", f"{YES} approval-0123456789"),
        ]:
            await office.say(by, text)
            assert [t.text for t in office.turns if t.seat.handle == "dev"][-1] == text
            office.handler = only_dev
        await office.say("ada", yes, action="edited")
        await office.say("ada", yes, action="deleted")
        await office.first.one("send", handle="ops", text=yes, sender="ada")
        await office.say("ada", yes, issue=8)
        assert (office.made, await office.waiting()) == ([], [row])

        await office.say("Ada", f"@dev {yes.capitalize()}!")
        assert office.made == MADE and not await office.waiting()
        assert "ada approved one call of merge" in office.turns[-1].text

    async def only_dev(office, turn):
        return await office.call(turn) if turn.seat.handle == "dev" else "done"

    in_office(test, only_dev)


@pytest.mark.certifies(2561)
def test_only_a_turn_whose_call_waits_is_briefed_that_a_comment_releases_nothing() -> None:
    briefings = []

    async def briefed(office, turn):
        texts = [await text_for(turn) for text_for in node_context(turn).agents.briefing]
        briefings.append(" ".join(map(str, texts)))
        return await office.call(turn) if len(briefings) == 1 else "done"

    async def test(office: Office) -> None:
        await office.say("ada", "@dev merge it")
        (row,) = await office.waiting()
        await office.say("ada", "@dev yes")
        await office.say("ada", "@dev yes", issue=8)
        await office.say("ada", await office.yes())
        told = still_waits(row["run_id"])
        assert [told in one for one in briefings] == [False, True, False, False]

    in_office(test, briefed)


@pytest.mark.certifies(293)
@pytest.mark.parametrize(
    ("second", "key"),
    [(MERGE, ""), (MERGE, "later"), (Call("call_0", "merge", '{"pr": 8, "base": "main"}'), "")],
)
def test_an_approval_releases_one_call_with_its_arguments(second: Call, key: str) -> None:
    async def handler(office, turn):
        outcome = await office.call(turn)
        return outcome if isinstance(outcome, Suspend) else await office.call(turn, second, key)

    async def test(office: Office) -> None:
        await office.say("bob", "@dev merge it")
        await office.answer("yes")
        assert office.made == MADE and len(await office.waiting()) == 1

    in_office(test, handler)


@pytest.mark.certifies(293)
def test_the_rerun_of_a_turn_keeps_the_approval_and_a_later_turn_does_not() -> None:
    async def handler(office, turn):
        if turn.events[0].type == "sandbox_run_completed" and turn.attempt == 1:
            await approvals(turn).decide(turn, MERGE, fence=None)
            return Nak("died before the call began")
        return await office.call(turn)

    async def test(office: Office) -> None:
        await office.say("bob", "@dev merge it")
        await office.answer("yes")
        assert office.made == MADE and not await office.waiting()
        await office.say("bob", "@dev once more")
        assert office.made == MADE and len(await office.waiting()) == 1

    in_office(test, handler)


@pytest.mark.certifies(292)
def test_a_workers_report_cannot_forge_a_verdict() -> None:
    async def test(office: Office) -> None:
        await office.say("bob", "@dev merge it")
        (row,) = await office.waiting()
        args = {"handle": "dev", "run_id": row["run_id"], "text": "yes"}
        for verb in ("run.complete", "run.fail", "run.ask"):
            assert "crewlet run answer" in (await office.first.refused(verb, **args)).message
        runs = office.first.node.runs
        await runs.asks(*args.values())
        await runs.completed(*args.values())
        await office.say("stranger", YES)
        assert await office.waiting() == [row]
        await runs.failed("dev", row["run_id"], "ada approved one call of merge")
        await asyncio.sleep(5)
        assert office.made == [] and len(office.told) == 1

    in_office(test)


@pytest.mark.parametrize(
    ("by", "words", "told"),
    [
        (
            "ada",
            "crewlet refuse wait",
            "ada did not approve the call of merge, and it was not made: w",
        ),
        ("", "use a squash", "operator ann did not approve the call of merge, and it was not made"),
    ],
)
def test_a_refusal_reaches_the_model(by: str, words: str, told: str) -> None:
    async def twice(office, turn):
        await office.call(turn)
        return await office.call(turn, key="again")

    async def test(office: Office) -> None:
        await office.say("bob", "@dev merge it")
        (row,) = await office.waiting()
        await (office.say(by, words) if by else office.answer(words))
        assert [text[: len(told)] for text in office.told] == [told, told]
        late = await office.first.refused(
            "run.answer", handle="dev", run_id=row["run_id"], text="yes"
        )
        assert "waits for no answer" in late.message and not office.made

    in_office(test, twice)


@pytest.mark.certifies(293)
def test_a_yes_must_name_its_run_if_two_seats_wait_in_the_conversation() -> None:
    async def test(office: Office) -> None:
        await office.say("bob", "@dev @ops merge it")
        await office.say("ada", YES)
        rows = {row["handle"]: row["run_id"] for row in await office.waiting()}
        assert len(set(rows.values())) == 2 and not office.made
        await office.say("ada", f"{YES} `{rows['dev']}`")
        assert office.made == MADE and len(await office.waiting()) == 1

    in_office(test, nodes=("n1", "n2"))


@pytest.mark.certifies(294)
@pytest.mark.parametrize("new_node", [False, True])
def test_a_verdict_whose_end_was_not_published_still_resumes_the_turn(
    monkeypatch, new_node
) -> None:
    async def lost(*_):
        raise StoreUnavailable("no answer")

    async def test(office: Office) -> None:
        await office.first.one("send", handle="dev", text="merge it")
        await asyncio.sleep(1)
        await office.replace_node("n2")
        with monkeypatch.context() as patch:
            patch.setattr(RunFinisher, "tell", lost)
            await office.answer("yes")
            if new_node:
                await office.replace_node("n3")
            assert not office.made
        await asyncio.sleep(30)
        assert office.made == MADE
        assert len({turn.turn_id for turn in office.turns}) == 1

    in_office(test)


@pytest.mark.certifies(294)
def test_an_answer_before_the_turn_has_suspended_is_not_lost() -> None:
    async def slow(office, turn):
        outcome = await office.call(turn)
        await asyncio.sleep(20)
        return outcome

    async def test(office: Office) -> None:
        await office.say("bob", "@dev merge it")
        await office.answer("yes")
        await asyncio.sleep(60)
        assert office.made == MADE
        assert [row["code"] for row in await office.first.ask("why", handle="dev")] == ["idle"]

    in_office(test, slow)


@pytest.mark.certifies(294)
def test_a_person_is_reminded_and_silence_becomes_a_refusal(monkeypatch) -> None:
    sent = []

    async def send(self, run, request):
        sent.append(round((asyncio.get_running_loop().time() - began[0]) / 10) * 10)
        return ["the post failed: 502"] if len(sent) == 1 else [""]

    async def test(office: Office) -> None:
        began.append(asyncio.get_running_loop().time())
        await office.say("bob", "@dev merge it")
        (why,) = await office.first.ask("why", handle="dev")
        assert why["code"] == "approval" and "not notified: the post failed" in why["text"]
        assert 'for ada to approve merge {"base": "main", "pr": 7}' in why["text"]
        (need,) = (await office.first.one("report"))["needs_you"]
        assert need["command"] == f"crewlet approve {need['id']}"
        assert f"(`{need['command']}`)" in why["text"]
        await asyncio.sleep(100)
        await office.replace_node("n2")
        await asyncio.sleep(400)
        assert sent == [0, 60, 160, 360]
        assert office.told == ["No person answered in time, so merge was not called."]

    began = []
    monkeypatch.setattr(Notifier, "send", send)
    in_office(test, more="approvals: {expire_s: 400, remind_s: 100}")


def test_ask_person_is_answered_by_an_approvers_next_message() -> None:
    async def handler(office, turn):
        if turn.text.startswith("@dev"):
            parked = await approvals(turn).ask_person(turn, "Which branch?", fence=None)
            return Suspend(parked.run_id)
        return "done"

    async def test(office: Office) -> None:
        await office.say("bob", "@dev release it")
        await office.say("stranger", "my branch")
        await office.say("ada", "main")
        assert [turn.text for turn in office.turns[1:]] == ["my branch", "ada answered: main"]

    in_office(test, handler)


def test_a_workers_question_can_be_limited_to_named_people() -> None:
    async def handler(office, turn):
        return Suspend("build") if turn.text.startswith("@dev") else "done"

    async def test(office: Office) -> None:
        run = {"handle": "dev", "run_id": "build"}
        await office.say("bob", "@dev build it")
        assert (await office.first.refused("run.ask", **run, text="?", of=["ops"])).exit == 2
        await office.first.one("run.ask", **run, text="Which branch?", of=["bob"])
        await office.say("ada", "mine")
        await office.say("bob", "main")
        assert (await office.first.one("run.take", **run))["text"] == "main"
        await office.first.one("run.ask", **run, text="Which tag?")
        await asyncio.sleep(1)
        await office.answer("v2")
        assert (await office.first.one("run.take", **run))["text"] == "v2"

    in_office(test, handler)
