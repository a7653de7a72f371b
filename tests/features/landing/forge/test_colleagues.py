"""What a colleague who has only the forge sees and can do, in virtual time."""

from asyncio import sleep

import httpx2
import pytest
from msgspec.structs import replace

from crewlet.agents.models.scripted import Step
from crewlet.features.landing.checks.machine.landing import LastTurn
from crewlet.features.work.tracker.writes.commands import ADD_COMMENT, AddComment
from crewlet.sources.native import TRACKER
from crewlet.turns.runs.state_machine import Origin
from tests.features.landing.forge.github import PERMISSIONS
from tests.features.landing.forge.scene import played
from tests.features.landing.forge.test_following import rows, submit
from tests.features.work.wakes.scene import seat


@pytest.mark.certifies(1373)
def test_one_comment_follows_an_issue_from_a_paused_seat_to_its_end():
    async def story(scene, forge):
        await scene.first.ask("seat.pause", handle="dev", reason="a private reason")
        issue = await scene.labelled()
        assert forge.standing(issue).startswith("**On hold.**")
        assert "private" not in forge.standing(issue)
        forge.comment("triage", issue, "Any news?")
        await scene.crash("n2")
        await sleep(130)
        assert forge.writes == ["POST issues/1/comments"]
        forge.label("ada", issue)
        await scene.polled()
        assert forge.standing(issue).startswith("**Dropped.**")
        assert "was not given 1 comment" in forge.standing(issue)

    played(story)


@pytest.mark.certifies(1370, 1373, 1374)
def test_a_review_is_requested_once_and_waiting_edits_no_pull_request():
    async def story(scene, forge):
        await submit(scene)
        await sleep(250)
        assert "PATCH pulls/1" not in forge.writes
        assert forge.requested(1) == ["ada"]
        assert forge.standing(1).startswith("**Waiting for a review** by `ada`.")
        writes = list(forge.writes)
        await sleep(150)
        assert forge.writes == writes

    played(story)


@pytest.mark.certifies(1374)
@pytest.mark.parametrize(("account", "tries"), [("ada", 0), ("fixer", 1)])
def test_the_operator_is_told_once_if_no_reviewer_can_be_asked(account, tries, monkeypatch):
    notices, refused = [], []

    async def note(self, company, payload):
        notices.append(payload["text"])
        return [""]

    def refuse(request, send):
        if not request.url.path.endswith("/requested_reviewers"):
            return send(request)
        refused.append(request)
        return httpx2.Response(422, json={"message": "Not a collaborator"})

    async def story(scene, forge):
        forge.fault = refuse
        await submit(scene)
        await sleep(420)
        [notice] = notices
        assert "could ask no reviewer" in notice
        assert rows(scene)[0].pull.url in notice
        assert len(refused) == tries

    monkeypatch.setattr("crewlet.features.approvals.notify.Notifier._notify", note)
    played(story, account=account, more="notify: {command: [tell], alarms_after_s: 120}")


@pytest.mark.certifies(1375)
@pytest.mark.parametrize("part", ["title", "body"])
@pytest.mark.parametrize(("author", "copies"), [("reviewer", 1), ("triage", 0)])
def test_only_the_edit_of_a_writers_issue_is_passed_on(author, copies, part):
    async def story(scene, forge):
        issue = await scene.labelled(author)
        forge.edit_issue(author, issue, **{part: "In blue"})
        for labels in (["crewlet"], [], ["crewlet"]):
            forge.label("ada", issue, *labels)
            await scene.polled()
        assert sum("In blue" in one.text for one in (await scene.item()).comments) == copies
        assert any("In blue" in one.text for one in scene.asked()) == bool(copies)

    played(story)


@pytest.mark.certifies(1375)
def test_free_words_answer_a_question_with_options():
    async def story(scene, forge):
        issue = await scene.labelled()
        question = AddComment(key="ENG-1", text="Which?", ask="ada", options=("red", "blue"))
        await scene.host.state_logs.write(ADD_COMMENT, question, by=replace(seat("dev"), turn="t"))
        await scene.polled()
        shown = forge.comments(issue)[-1]
        forge.comment("ada", issue, "Take the second, please")
        await scene.polled()
        assert (await scene.item()).questions == []
        assert "Take the second" in scene.asked()[-1].text
        assert shown.startswith("The agent `dev` asks @ada:\n\nWhich?\n\n- red\n- blue")

    played(story)


def test_a_question_of_ask_person_is_posted_and_answered_on_the_issue():
    def asks(team, request):
        question = Step("ask_person", {"question": "MIT or GPL?"})
        return "Done." if "Take MIT" in request.text else question

    async def story(scene, forge):
        scene.script = asks
        issue = await scene.labelled()
        await scene.polled()
        assert forge.comments(issue)[-1].startswith("The agent `dev` asks @ada:\n\nMIT or GPL?")
        assert forge.standing(issue).startswith("**Waiting for an answer** to a question.")
        assert "MIT" not in forge.standing(issue)
        forge.comment("ada", issue, "Take MIT")
        await scene.polled()
        assert (await scene.item()).questions == []
        assert "Take MIT" in scene.asked()[-1].text

    played(story)


def test_courtesy_costs_no_turn_and_is_told_the_step():
    async def story(scene, forge):
        await submit(scene)
        await scene.polled()
        forge.comment("reviewer", 1, "LGTM")
        await scene.polled()
        assert scene.asked() == []
        assert "Approve the pull request in a review" in forge.comments(1)[-1]

    played(story)


@pytest.mark.certifies(1314)
@pytest.mark.parametrize(("is_told", "approved_by"), [(True, ""), (False, "ada")])
def test_an_approval_ends_when_a_person_with_a_role_may_not_push(is_told, approved_by, monkeypatch):
    def keep_secret(request, send):
        if request.url.path.endswith("/permission"):
            return httpx2.Response(403, json={"message": "Must have admin rights"})
        return send(request)

    async def story(scene, forge):
        await submit(scene)
        forge.status(rows(scene)[0].head, "pending")
        await sleep(30)
        forge.approve("ada", 1)
        await sleep(130)
        assert rows(scene)[0].approved_by == "ada"
        forge.fault = None if is_told else keep_secret
        monkeypatch.setitem(PERMISSIONS, "ada", "read")
        await sleep(130)
        assert rows(scene)[0].approved_by == approved_by

    played(story)


@pytest.mark.certifies(1314)
def test_an_approver_who_may_not_push_is_told_once_and_says_yes_in_a_comment(monkeypatch):
    async def story(scene, forge):
        item = f"{TRACKER}:ENG-1"
        origin = Origin(turn_id="t", partition_key=item, conversation_identity=item)
        await submit(scene, last_turn=LastTurn(origin=origin, conversation=item))
        forge.protect()
        await sleep(130)
        for _ in range(2):
            forge.approve("ada", 1)
            await scene.polled()
        assert (rows(scene)[0].state, forge.server.queue) == ("waiting", [])
        assert str(forge.comments(1)).count("may not push") == 1
        forge.server.rules = [{"type": "merge_queue"}]
        forge.comment("ada", 1, "crewlet approve")
        await sleep(130)
        assert forge.server.queue

    monkeypatch.setitem(PERMISSIONS, "ada", "read")
    played(story)
