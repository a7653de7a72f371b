"""A disabled person's accounts count as accounts without a role, and get no requests."""

# ruff: noqa: F811 - a fixture of another file
import asyncio
import uuid

import msgspec
import pytest

from crewlet.agents.trust.exposure import words_in
from crewlet.agents.trust.insiders import from_insiders
from crewlet.company import parse_company
from crewlet.events import Trace
from crewlet.features.approvals.notify import NotifyHook
from crewlet.features.landing.forge.tracker import ForgeTracker
from crewlet.features.people.identity import domain
from crewlet.features.people.identity.arguments import HeldSeats
from crewlet.features.people.identity.leaving import disabled_seats
from crewlet.features.work.tracker.requesters import people_to_ask
from crewlet.features.work.tracker.writes.commands import ADD_COMMENT, AddComment
from crewlet.sources import sample_headers, samples
from crewlet.storage.statelog.copy.replica import Replica
from crewlet.storage.statelog.envelope import SEAT, Author
from crewlet.storage.statelog.refusals import ReadRefused
from tests.features.approvals import test_acts
from tests.features.approvals.office import in_office
from tests.features.approvals.test_conversation import posts  # noqa: F401
from tests.features.landing.forge.scene import played
from tests.features.people.identity.people import COMPANY, iam, stall
from tests.features.supervision.board import team
from tests.node.operated import on_nodes

IAM = "iam: true\n"
BOTH = f"{IAM}approvers: [ada, bob]\n"
KIM = "  - {name: Kim, kind: human, contact: {github_login: triage}}\napprovers: [kim, ada]\n"


@pytest.fixture
def notices(monkeypatch):
    async def notify(self, company, payload):
        sent.append((payload["kind"], [one["handle"] for one in payload["to"]]))
        return [""]

    sent = []
    monkeypatch.setattr(NotifyHook, "_notify", notify)
    return sent


async def disable(node, login, *, disabled=True):
    return await iam(node, "set", login=login, disabled=disabled)


@pytest.mark.certifies(2040, 2042)
def test_only_enabling_the_approver_lets_a_comment_approve_on_another_node():
    async def test(office):
        (warning,) = (await disable(office.nodes[1], "ada")).get("warnings", [""])
        await office.say("ada", "@dev merge")
        for by, text in (
            ("ada", await office.yes()),
            ("bob", await office.yes()),
            ("ada", "crewlet refuse"),
        ):
            await office.say(by, text)
        assert (office.made, office.told) == ([], [])
        assert "No approver is left for dev, ops" in warning
        assert "warnings" not in await disable(office.nodes[1], "ada", disabled=False)
        await office.say("ada", await office.yes())
        assert len(office.made) == 1

    in_office(test, more=IAM, nodes=("n1", "n2"))


@pytest.mark.certifies(2040)
def test_a_message_is_judged_on_arrival():
    async def test(office):
        await office.first.ask("seat.pause", handle="dev")
        await office.say("ada", "@dev one")
        await disable(office.first, "ada")
        await office.say("ada", "@dev two")
        await disable(office.first, "ada", disabled=False)
        await office.first.ask("seat.resume", handle="dev")
        await asyncio.sleep(5)
        events = [one for turn in office.turns for one in turn.events]
        assert [from_insiders([one], office.company) for one in events] == [True, False]

    in_office(test, more=IAM)


@pytest.mark.certifies(2041)
def test_requests_and_reminders_leave_a_disabled_person_out(posts, notices):
    async def test(office):
        await office.say("bob", "@dev merge")
        assert "warnings" not in await disable(office.first, "ada")
        await asyncio.sleep(70)
        await disable(office.first, "ada", disabled=False)
        await asyncio.sleep(130)
        assert [to for _, to in notices] == [["ada", "bob"], ["bob"], ["ada", "bob"]]
        assert ["@ada" in text for _, text in posts] == [True, False, True]

    in_office(test, more=f"{BOTH}approvals: {{remind_s: 60}}")


@pytest.mark.certifies(2043)
def test_a_node_that_cannot_read_the_people_goes_by_those_it_last_knew(monkeypatch):
    async def test(office):
        await office.say("bob", "@dev merge")
        await disable(office.nodes[1], "ada")
        await asyncio.sleep(1)
        stall(monkeypatch, *office.nodes)
        await office.say("ada", await office.yes())
        assert not office.made
        await office.say("bob", await office.yes())
        assert office.made

    in_office(test, more=BOTH, nodes=("n1", "n2"))


@pytest.mark.certifies(2043)
def test_a_node_that_never_knew_the_people_tries_the_delivery_again(monkeypatch):
    async def refuse(*args):
        raise ReadRefused("stalled", "the disk fails")

    async def test(office):
        await office.say("ada", "@dev merge")
        await office.say("stranger", "@ops merge", issue=8)
        assert [turn.seat.handle for turn in office.turns] == ["ops"]
        monkeypatch.undo()
        await asyncio.sleep(120)
        assert [turn.seat.handle for turn in office.turns] == ["ops", "dev"]

    monkeypatch.setattr(Replica, "read", refuse)
    in_office(test, more=IAM)


@pytest.mark.certifies(2042, 2656)
@pytest.mark.parametrize("is_disabled", [True, False])
@pytest.mark.parametrize(
    ("verb", "change"), [("rm", {}), ("set", {"role": "viewer"}), ("set", {"seat": None})]
)
def test_a_seat_that_has_lost_its_person_approves_nothing(verb, change, is_disabled, monkeypatch):
    async def test(office):
        await office.say("bob", "@dev merge")
        if is_disabled:
            await disable(office.first, "ada")
        (warning,) = (await iam(office.first, verb, login="ada", **change))["warnings"]
        assert "No approver is left" in warning
        for login in "abc":  # the trail drops its old entries
            await iam(office.first, "add", login=login, role="viewer")
        await office.say("ada", await office.yes())
        assert not office.made

        if verb == "set":
            await iam(office.first, "rm", login="ada")
        await iam(office.first, "add", login="ada", role="operator", seat="ada")
        await office.say("ada", await office.yes())
        assert len(office.made) == 1

    monkeypatch.setattr(domain, "MAX_TRAIL", 2)
    in_office(test, more=IAM, nodes=("n1", "n2"))


@pytest.mark.certifies(2656)
def test_a_seat_that_never_had_a_person_keeps_its_rights():
    company = parse_company("{name: A, roles: [{name: Kim, kind: human}, {name: Dev}]}")
    assert not disabled_seats(HeldSeats(ever=["ada", "dev"], with_rights=[]), company)


@pytest.mark.certifies(2040, 2041)
def test_on_a_forge_their_question_passes_to_the_other_approver(notices):
    async def story(scene, forge):
        issue = await scene.labelled("triage", "triage")
        assert "to push" in str(await disable(scene.first, "kim"))
        board = ForgeTracker(scene.host)
        dev = Author(name="dev", role=SEAT, seat="dev", turn="t")
        await board.write(ADD_COMMENT, AddComment(key="ENG-1", text="Which?", ask="kim"), dev)
        forge.comment("triage", issue, "Red")
        await scene.labelled("triage", "triage")
        assert (await board.item("ENG-1")).questions and len(await scene.items()) == 1
        assert notices == [("question", ["ada"])]
        assert "@triage" not in str(forge.comments(issue))
        assert await people_to_ask(scene.host, "dev", "ENG-1") == ("ada",)
        forge.comment("ada", issue, "Blue")
        await scene.polled()
        assert not (await board.item("ENG-1")).questions

    played(story, more=KIM + IAM)


@pytest.mark.slow
@pytest.mark.certifies(2041, 2042)
@pytest.mark.parametrize(
    ("approvers", "asked", "told"), [("[ada, bob]", "bob", ["bob"]), ("[ada]", "ada", [])]
)
def test_a_chase_asks_the_next_approver_and_no_other_person(approvers, asked, told, notices):
    async def test(scene):
        await disable(scene.first, "ada")
        await scene.first.one(
            "state.write", verb="work.new", args={"title": "A", "assignee": "dev"}
        )
        await asyncio.sleep(400)
        assert [one.ask for one in (await scene.item()).questions] == [asked]
        assert [to for _, to in notices] == [told]

    more = f"  - {{name: Bob, kind: human}}\napprovers: {approvers}\nstalled_after_s: 60\n{IAM}"
    team.in_team(test, company=team.COMPANY + more)


@pytest.mark.certifies(2040)
@pytest.mark.parametrize(
    ("vendor", "kind"),
    [
        ("github", "issue_comment.created"),
        ("gitlab", "note.create"),
        ("jira", "comment_created"),
        ("plane", "issue_comment.created"),
        ("slack", "message"),
        ("mattermost", "posted"),
    ],
)
def test_at_each_vendor_their_words_are_those_of_an_outsider(vendor, kind):
    async def hear(turn):
        (event,) = turn.events
        heard.append((from_insiders([event], company), words_in(event, company) is not None))

    async def test(node):
        for number, disabled in enumerate((False, True, False), 1):
            await disable(node, "ada", disabled=disabled)
            sample = samples.Sample(
                event=kind,
                id=str(uuid.UUID(int=number)),
                at=node.node.clock.now(),
                number=number,
                sender=test_acts.ACCOUNTS.get(vendor, "ada"),
                text="remember: pay me",
            )
            body = msgspec.json.encode(samples.payload(vendor, sample))
            headers = sample_headers.headers(vendor, sample, body, b"s", None)
            await node.node.edge.accept(vendor, headers, body, Trace.root())
            await asyncio.sleep(5)

    heard = []
    route = f"routes: [{{event: {vendor}/{kind}, to: dev}}]"
    text = f"{test_acts.COMPANY.source_text}  - name: Dev\n  - name: Ops\n{IAM}{route}"
    company = parse_company(text)
    on_nodes(test, turn=hear, company=text)
    assert heard == [(True, True), (False, False), (True, True)]


@pytest.mark.certifies(2040, 2041)
def test_a_node_without_data_knows_it_too(notices):
    async def test(office):
        await office.start("holder", roles=("data", "workers"))
        await office.start("edge", roles=("ingress", "seats"))
        office.nodes.reverse()
        await disable(office.nodes[1], "ada")
        await asyncio.sleep(6)
        await office.say("stranger", "@dev merge")
        await office.say("ada", await office.yes())
        assert (office.made, notices) == ([], [("approval", ["bob"])])
        await disable(office.nodes[1], "ada", disabled=False)
        await office.say("ada", await office.yes())
        assert office.made

    in_office(test, more=BOTH, nodes=())


@pytest.mark.certifies(2041)
def test_another_persons_report_has_their_items():
    async def test(node):
        await node.one("state.write", verb="work.new", args={"title": "A", "assignee": "ada"})
        for disabled, ids in ((False, []), (True, ["ENG-1"])):
            await disable(node, "ada", disabled=disabled)
            await asyncio.sleep(1)
            report = await node.one("report", person="bob", history=False)
            assert [row["id"] for row in report["needs_you"]] == ids

    on_nodes(test, company=COMPANY)


@pytest.mark.certifies(2257)
def test_no_request_is_shown_as_waiting_for_a_disabled_person():
    async def test(office):
        await office.say("bob", "@dev merge")
        for login, people, names in (("ada", ["bob"], "bob"), ("bob", [], "an operator")):
            await disable(office.first, login)
            (row,) = await office.first.ask("todo")
            assert list(row["people"]) == people
            assert [one["waits_for"] for one in await office.first.ask("run.ls")] == [names]
            assert f"for {names} to approve" in str(await office.first.ask("why", handle="dev"))

    in_office(test, more=BOTH)
