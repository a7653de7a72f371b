"""A yes is narrow and a no is wide: the rules on a whole node, in virtual time and without git."""

from asyncio import sleep
from datetime import timedelta
from uuid import UUID

import pytest
from msgspec.structs import replace

from actors.admin import Refused
from crewlet.agents.models.scripted import Step
from crewlet.events.bodies.tasks import Giver
from crewlet.features.landing.checks.consent.outdated import show_objections_or_refuse
from crewlet.features.landing.checks.consent.service import ConsentService
from crewlet.features.landing.checks.lineage.read_cache import ReadCache
from crewlet.features.landing.checks.lineage.reader import consent_from, read_consent
from crewlet.features.landing.checks.machine import inputs
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.landing import Wake
from crewlet.features.landing.checks.machine.rules import step
from crewlet.features.landing.checks.recording.recorder import Recorder
from crewlet.features.landing.checks.storage import acts as stored
from crewlet.features.landing.checks.storage.acts import ORIGINS, Origin, key_of
from crewlet.features.landing.forge import threads
from crewlet.features.landing.forge.forges import Forges
from crewlet.features.work.tracker.arguments import ListEdit
from crewlet.framework.merge_states import MergeStates
from crewlet.turns.runs.request import Verdict
from tests.features.landing.checks.exploration import decided, finding
from tests.features.landing.checks.test_controller import SHOP, controller_of, offer, state
from tests.features.supervision.board.team import in_team
from tests.features.work.wakes.scene import ADA, seat

BOB = replace(ADA, name="bob", seat="bob")
COMPANY = SHOP + "  - {name: Bob, kind: human}\napprovers: [ada]\n"
GOAL, PART, OTHER = "ENG-1", "ENG-2", "ENG-3"


class Board:
    """Writes as people do, and as agents' turns would. Dev's work is what merges."""

    def __init__(self, team):
        self.team, self.host, self.turns = team, controller_of(team).host, 0

    async def turn(self, on=GOAL, handle="lead"):
        """Return the author for the writes of a new turn on the item `on`."""
        self.turns += 1
        id, now = f"turn-{self.turns}", self.host.clock.now()
        origin = Origin(seat=handle, conversation=f"tracker:{on}", at=now)
        await ORIGINS.put(self.host.store, key_of(id), origin)
        return replace(seat(handle), turn=id)

    async def new(self, by=ADA, **fields):
        written = await self.team.new(by, 1, **{"assignee": "dev", **fields})
        return written.result["key"]

    async def goal(self):
        """Ada gives ENG-1 to the lead, which files its part ENG-2."""
        await self.new(assignee="lead")
        await self.part()

    async def part(self):
        return await self.new(await self.turn(), parent=GOAL)

    async def set(self, key, by=ADA, **fields):
        await self.team.set(key, by, 1, **fields)

    async def say(self, key, text, by=ADA):
        await self.team.comment(text, key, by, 1)

    async def automerge(self, key):
        await self.host.find(ConsentService).automerge_item(key, Giver("ada"))
        await sleep(1)

    async def refuse(self, key):
        now = self.host.clock.now()
        await self.host.find(ConsentService).refuse("dev", [f"tracker:{key}"], "ada", now)
        await sleep(1)

    async def outlook(self, key):
        return (await self.host.find(MergeStates).of([key]))[key]

    async def states(self, *keys):
        found = await self.host.find(MergeStates).of(keys)
        return " ".join(one.state for one in found.values())


def on_board(test, merge="auto", script=None):
    async def main(team):
        for handle in ("dev", "ops") if script else ("dev", "lead", "ops"):
            await team.first.ask("seat.pause", handle=handle)
        await test(Board(team))

    company = COMPANY.replace("merge: ask", f"merge: {merge}")
    in_team(main, *[script] * bool(script), company=company)


@pytest.mark.certifies(3502, 3512)
def test_automerge_covers_the_parts_of_its_item_and_nothing_beside_them():
    async def test(board):
        await board.goal()
        assert await board.states(GOAL, PART) == "asks asks"
        await board.automerge(GOAL)
        await board.new(await board.turn(PART, "dev"))
        assert await board.states(GOAL, PART, OTHER) == "merges merges asks"
        assert "on ENG-1 does not cover this work" in (await board.outlook(OTHER)).detail
        await board.set(GOAL, await board.turn(), state="done")
        assert await board.states(GOAL, PART) == "asks"
        assert "has ended with that item" in (await board.outlook(PART)).detail

    on_board(test, "ask")


@pytest.mark.certifies(3503)
def test_automerge_ends_its_givers_words_in_a_wider_place_and_in_no_narrower_one():
    async def test(board):
        await board.goal()
        await board.part()
        await board.say(GOAL, "Use tabs")
        await board.automerge(PART)
        assert await board.states(PART, OTHER) == "merges asks"
        await board.say(OTHER, "Not before Friday")
        await board.set(GOAL, await board.turn(OTHER, "dev"), labels=ListEdit(add=("seen",)))
        await board.automerge(GOAL)
        assert await board.states(OTHER) == "asks"
        await board.automerge(OTHER)
        assert await board.states(OTHER) == "merges"

    on_board(test)


@pytest.mark.certifies(3503)
@pytest.mark.parametrize(("refused", "freed"), [(PART, GOAL), (GOAL, PART)])
def test_only_a_yes_on_its_own_item_ends_a_no(refused, freed):
    async def test(board):
        await board.goal()
        await board.refuse(refused)
        await board.automerge(freed)
        assert await board.states(PART) == "held"
        await board.automerge(refused)
        assert await board.states(PART) == "merges"

    on_board(test)


@pytest.mark.certifies(3505)
@pytest.mark.parametrize(
    ("has_automerge", "text", "then"),
    [(False, "Use tabs", "merges"), (True, "Wait", "asks"), (False, "crewlet refuse", "held")],
)
def test_neither_a_no_nor_words_after_a_yes_are_the_task(has_automerge, text, then):
    async def test(board):
        key = await board.new(assignee=None)
        if has_automerge:
            await board.automerge(key)
        await board.say(key, text, BOB)
        await board.set(key, assignee="dev")
        assert await board.states(key) == then

    on_board(test)


@pytest.mark.certifies(3506)
@pytest.mark.parametrize(
    ("change", "then"),
    [
        ({"state": "dropped"}, "asks"),
        ({"state": "done", "comment": "I did it myself; leave it"}, "asks"),
        ({"comment": "crewlet refuse"}, "asks"),
        (None, "asks"),
        ({"state": "done", "comment": "Thanks!"}, "merges"),
        ({"comment": "Use tabs"}, "merges"),
    ],
)
def test_what_a_person_did_against_a_part_holds_the_parts_that_an_agent_files_later(change, then):
    async def test(board):
        await board.goal()
        await board.automerge(GOAL)
        earlier = await board.part()
        await (board.set(PART, **change) if change else board.refuse(PART))
        again, own = await board.part(), await board.new(parent=GOAL)
        assert await board.states(earlier, again, own) == f"merges {then} merges"
        await board.automerge(GOAL)
        assert await board.states(again) == "merges"

    on_board(test, "ask")


@pytest.mark.certifies(3506, 3510)
@pytest.mark.parametrize("trick", [{"parent": None}, {"assignee": "lead", "state": "done"}])
def test_an_agent_cannot_hide_a_refused_part(trick):
    async def test(board):
        await board.goal()
        behind = await board.new(blocked_by=(GOAL,))
        await board.refuse(PART)
        await board.set(PART, await board.turn(), **trick)
        assert await board.states(await board.part()) == "asks"
        await board.set("ENG-4", state="done")
        await board.set(GOAL, await board.turn(), state="done")
        assert await board.states(behind) == ("asks" if "parent" in trick else "merges")

    on_board(test)


@pytest.mark.certifies(3507)
@pytest.mark.parametrize(
    ("change", "then"),
    [
        ({"assignee": "dev"}, "asks"),
        ({"title": "Other"}, "asks"),
        ({"priority": "high", "due": "2030-01-01", "comment": "Soon"}, "merges"),
    ],
)
def test_words_to_an_agent_hold_the_item_that_its_turn_has_changed(change, then):
    def script(team, request):
        return (
            Step("work_update", {"key": GOAL, **change}) if len(team.asked("lead")) == 1 else "OK"
        )

    async def test(board):
        await board.new(assignee="ops" if "assignee" in change else "dev")
        for text, now in [("See to that item", "merges"), ("Stop, do not merge that", then)]:
            await board.team.first.ask("send", handle="lead", text=text, conversation="chat")
            await sleep(20)
            assert await board.states(GOAL) == now

    on_board(test, script=script)


@pytest.mark.certifies(3508)
@pytest.mark.parametrize(
    ("text", "by", "then"),
    [
        ("Do not merge eng-1", BOB, "asks"),
        ("crewlet refuse ENG-1", ADA, "held"),
        ("crewlet refuse ENG-1", BOB, "asks"),
        ("> Do not merge ENG-1\n\nSee ENG-10", ADA, "merges"),
        ("As in ENG-1\n\ncrewlet automerge", ADA, "merges"),
        ("Do not merge ENG-1", replace(seat("lead"), turn="t"), "merges"),
    ],
)
def test_naming_an_item_elsewhere_is_words_on_it(text, by, then):
    async def test(board):
        await board.new()
        await board.say(await board.new(), text, by)
        assert await board.states(GOAL) == then

    on_board(test)


@pytest.mark.certifies(3508)
def test_a_new_item_that_names_another_is_words_on_it_unless_it_has_automerge():
    async def test(board):
        await board.new()
        written = await board.team.new(ADA, 1, assignee="dev", body="Do it like ENG-1")
        assert await board.states(GOAL) == "asks"
        await board.host.find(ConsentService).automerge_item(written.result["key"], Giver("ada"))
        assert await board.states(GOAL) == "merges"

    on_board(test)


@pytest.mark.certifies(3509)
def test_a_persons_blocker_holds_all_work_below_it_but_its_own():
    async def test(board):
        await board.new(assignee="lead")
        filed = await board.new(await board.turn())
        blocker = await board.new(assignee="ada")
        await board.set(GOAL, blocked_by=ListEdit(add=(blocker,)))
        assert await board.states(filed) == "held"
        await board.set(GOAL, blocked_by=ListEdit(set=(filed,)))
        assert await board.states(filed) == "merges"
        await board.set(filed, blocked_by=ListEdit(add=(blocker,)))
        await board.set(blocker, state="dropped")
        assert await board.states(filed) == "asks"

    on_board(test)


@pytest.mark.certifies(3510)
@pytest.mark.parametrize(
    ("given_to", "closer", "part", "then"),
    [
        ("lead", "lead", ("ops", "done"), "merges"),
        ("lead", "lead", ("ada", "dropped"), "merges"),
        ("lead", "lead", ("lead", "dropped"), "asks"),
        ("lead", "lead", ("ops", "doing"), "asks"),
        ("lead", "ops", ("ops", "done"), "asks"),
        ("ada", "lead", ("ops", "done"), "asks"),
    ],
)
def test_an_agent_lifts_only_a_blocker_that_it_was_given_and_has_finished(
    given_to, closer, part, then
):
    async def test(board):
        await board.new(assignee=given_to)
        await board.new(await board.turn(), parent=GOAL, assignee="ops")
        await board.new(blocked_by=(GOAL,))
        assert await board.states(OTHER) == ("held" if given_to == "ada" else "merges")
        by, end = part
        await board.set(PART, ADA if by == "ada" else await board.turn(PART, by), state=end)
        await board.set(GOAL, await board.turn(GOAL, closer), state="done")
        assert await board.states(OTHER) == then

    on_board(test)


@pytest.mark.certifies(3511)
def test_an_agents_hold_lasts_until_a_later_yes():
    async def test(board):
        await board.goal()
        await board.automerge(GOAL)
        await board.set(GOAL, await board.turn(), hold="Ada said so")
        assert await board.states(GOAL, PART) == "held held"
        await board.automerge(PART)
        assert await board.states(GOAL, PART) == "held merges"

    on_board(test)


@pytest.mark.certifies(3513)
@pytest.mark.parametrize("merge", ["ask", "auto"])
def test_the_cause_names_the_act_and_only_advice_that_works(merge):
    async def test(board):
        await board.goal()
        await board.say(GOAL, "Use tabs")
        assert ("`crewlet approve` on" in (await board.outlook(PART)).detail) == (merge == "auto")
        await board.team.first.ask("workspace.automerge", key=PART, off=True)
        assert "has turned automerge off" in (await board.outlook(PART)).detail

    on_board(test, merge)


async def asked_again(team, row):
    """Return the row once its request quotes all that people did."""
    await sleep(40)
    return await controller_of(team).apply(row)


@pytest.mark.certifies(3003, 3500)
@pytest.mark.parametrize(
    ("texts", "needs_review"),
    [
        (["Fine. " * 100 + "Do not merge"], False),
        (["Fine. " * 1500 + "Do not merge"], True),
        (["Do not merge", *["Fine"] * 30], True),
    ],
    ids=["600 characters", "9,000 characters", "31 comments"],
)
def test_a_yes_needs_each_act_shown_whole(texts, needs_review):
    async def test(board):
        team = board.team
        landing = await offer(team)
        await board.set(GOAL, await board.turn(), parent=await board.new(assignee="lead"))
        for text in texts:
            await board.say(PART, text, BOB)
        landing = await asked_again(team, landing)
        yes = {"handle": "dev", "run_id": landing.request, "text": "yes"}
        (review,) = await team.first.ask("workspace.review", of=GOAL)
        assert [one["text"] for one in review["words"]] == [text.strip() for text in texts]
        assert ("Do not merge" in str(await team.first.ask("todo"))) != needs_review
        for shown in ("", "", "another listing") * needs_review:
            with pytest.raises(Refused, match="only `crewlet review`"):
                await team.first.ask("run.answer", **yes, shown=shown)
        await team.first.ask("run.answer", **yes, shown=review["listing"] * needs_review)
        landing = await controller_of(team).apply(landing)
        assert landing.approved_by and not (
            await read_consent(board.host, landing, exact=True)
        ).act_that_voids(landing.approval)

    on_board(test, "ask")


@pytest.mark.certifies(3003)
def test_a_no_with_the_id_of_a_replaced_request_refuses_the_work():
    async def test(board):
        team = board.team
        landing = await offer(team)
        await board.set(GOAL, labels=ListEdit(add=("odd",)))
        assert (await asked_again(team, landing)).request != landing.request
        await team.first.ask("run.answer", handle="dev", run_id=landing.request, text="no")
        assert await state(team) == "declined"

    on_board(test, "ask")


@pytest.mark.certifies(3053, 3500)
def test_a_yes_to_withdrawn_work_is_for_the_acts_that_it_was_shown():
    async def test(board):
        team = board.team
        landing = await offer(team)
        await board.set(GOAL, BOB, state="dropped")
        await sleep(10)
        await board.set(GOAL, BOB, state="review")
        yes = {"handle": "dev", "of": GOAL, "commit": landing.head, "text": "yes"}
        with pytest.raises(Refused, match="from review to dropped"):
            await team.first.ask("workspace.decide", **yes)
        await team.first.ask("workspace.decide", **yes)
        await sleep(3)
        assert await state(team) == "approved"

    on_board(test, "ask")


@pytest.mark.certifies(3500)
@pytest.mark.parametrize("shown_in", ["a request", "an expired request", "another's error"])
def test_a_yes_by_key_covers_no_words_that_only_others_were_shown(shown_in):
    async def test(board):
        team, controller = board.team, controller_of(board.team)
        landing = await offer(team)
        await board.set(GOAL, await board.turn(), parent=await board.new(assignee="lead"))
        landing = await asked_again(team, landing)
        (earlier,) = await team.first.ask("workspace.review", of=GOAL)

        async def expire():
            verdict = Verdict(answer="expired", at=board.host.clock.now())
            expired = inputs.Decided(landing.head, landing.base, verdict, landing.request)
            await controller.apply(landing, expired)

        if shown_in == "another's error":
            await expire()
        await board.say(PART, "Do not merge", BOB)
        landing = await asked_again(team, landing)
        if shown_in == "an expired request":
            await expire()
        elif shown_in == "another's error":
            with pytest.raises(Refused, match="Do not merge"):
                await show_objections_or_refuse(controller, landing, run_id="", by="carl", shown="")

        yes = {"handle": "dev", "of": GOAL, "commit": landing.head, "text": "yes"}
        with pytest.raises(Refused, match="Do not merge"):
            await team.first.ask("workspace.decide", **yes, shown=earlier["listing"])
        assert not (await controller.apply(landing)).approved_by
        for _ in range(2):  # the error has shown them, and a repeated yes changes nothing
            await team.first.ask("workspace.decide", **yes)
            assert await state(team) == "approved"

    on_board(test, "ask")


@pytest.mark.certifies(3501)
def test_a_correction_with_automerge_ends_a_yes_and_reaches_the_agent_first():
    async def test(board):
        team = board.team
        goal = PART
        landing = await offer(team)
        await board.set(GOAL, parent=await board.new(assignee="lead"))
        landing = await asked_again(team, landing)
        await team.first.ask("run.answer", handle="dev", run_id=landing.request, text="yes")
        landing = await controller_of(team).apply(landing)
        await board.say(goal, "Use minutes")
        await board.automerge(goal)
        await board.automerge(GOAL)
        consent = await read_consent(board.host, landing, exact=True)
        landing = step(
            landing, inputs.Passed(finding("passed", "1"), "ask", False, consent=consent)
        )
        assert (landing.state, landing.approval) == ("held", None)
        assert any(isinstance(one, Wake) and "Use minutes" in one.text for one in landing.effects)

    on_board(test, "ask")


async def named_by_bob(board, count, age_s, by="bob"):
    """Return the review of work that messages of Bob have named. The history lacks their texts."""
    landing = await offer(board.team)
    await sleep(count)
    for number in range(count):
        at = board.host.clock.now() - timedelta(seconds=number / 2)
        act = Act(effect="words", by=by, at=at, event_id=str(UUID(int=number)))
        named = replace(act, operation="mention")
        await board.host.find(Recorder).record_on_item(landing.items[0].id, named)
    await sleep(age_s)
    await asked_again(board.team, landing)
    (review,) = await board.team.first.ask("workspace.review", of=GOAL)
    return review


async def says_yes(board, review):
    yes = {"handle": "dev", "run_id": review["request"], "shown": review["listing"]}
    await board.team.first.ask("run.answer", text="yes", **yes)


@pytest.mark.certifies(3500, 4001)
@pytest.mark.parametrize(("count", "age_s"), [(3, 700), (1, 0)], ids=["not kept", "not recorded"])
def test_only_their_writer_ends_messages_that_the_node_cannot_show(monkeypatch, count, age_s):
    monkeypatch.setattr(stored, "MAX_ACTS_PER_AUTHOR", 2)
    monkeypatch.setattr(f"{__name__}.COMPANY", COMPANY.replace("[ada]", "[ada, bob]"))

    async def test(board):
        review = await named_by_bob(board, count, age_s)
        assert "A yes or `automerge` of bob ends those words" in review["why"]
        with pytest.raises(Refused, match="cannot show all that bob wrote"):
            await says_yes(board, review)
        controller = controller_of(board.team)
        (landing,) = controller.landings.values()
        await board.say(GOAL, "crewlet approve")
        await sleep(60)
        assert not (await controller.apply(landing)).approved_by
        await show_objections_or_refuse(controller, landing, run_id="", by="bob", shown="")

    on_board(test, "ask")


@pytest.mark.certifies(4422)
@pytest.mark.parametrize("by", ["a sender", "a guest", "customer-7", "bob"])
def test_no_yes_is_advised_of_a_writer_who_cannot_give_one(monkeypatch, by):
    monkeypatch.setattr(stored, "MAX_ACTS_PER_AUTHOR", 2)

    async def test(board):
        review = await named_by_bob(board, 3, 700, by)
        with pytest.raises(Refused, match=f"cannot show all that {by} wrote") as refused:
            await says_yes(board, review)
        for advice in (review["why"], str(refused.value)):
            assert "merge by hand" in advice and f"of {by}" not in advice

    on_board(test, "ask")


@pytest.mark.certifies(4001)
def test_a_message_that_has_expired_is_shown_without_its_text():
    async def test(board):
        review = await named_by_bob(board, 1, 700)
        assert [(one["by"], one["text"]) for one in review["words"]] == [("bob", "")]
        await says_yes(board, review)

    on_board(test, "ask")


@pytest.mark.certifies(4426)
@pytest.mark.parametrize(("repository", "then"), [("app", "approved"), ("removed", "waiting")])
def test_auto_asks_if_no_seat_has_the_repository_of_the_goals_issue(monkeypatch, repository, then):
    async def test(board):
        landing = await offer(board.team)
        await board.set(GOAL, await board.turn(), parent=await board.new(assignee="lead"))
        forges = Forges(board.host)
        goal = (await ReadCache(board.host, exact=True).ancestry(PART))[0]
        await forges.links.change(goal.id, lambda one: replace(one, repository=repository, issue=1))
        reads = ReadCache(board.host, exact=True, forge=threads.LinkedThreads(forges))
        consent = await consent_from(reads, landing)
        passed = inputs.Passed(finding("passed", "1"), "auto", in_turn=True, consent=consent)
        claimed = replace(landing, state="pushed", why_auto_asks="", claimed_commit=landing.head)
        landing = step(claimed, passed)
        assert landing.state == then
        if then == "waiting":
            assert "cannot read the issue or pull request of ENG-2" in landing.check.obstacle
            landing = step(step(landing, decided(landing, "yes")), passed)
            assert landing.state == "approved"

    monkeypatch.setattr(threads, "seats_by_repository", lambda _: {"app": ["dev"]})
    on_board(test)
