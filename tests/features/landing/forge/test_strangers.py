"""The agent gets a stranger's issue only in the words that a writer has handed over."""

from asyncio import sleep

import httpx2
import pytest

from crewlet.features.landing.polling.deliveries import seconds
from tests.features.landing.forge.scene import played
from tests.features.landing.forge.test_ci import with_client

pytestmark = pytest.mark.certifies(1375)


def notices(forge, issue):
    return [text for text in forge.comments(issue) if "has not taken this issue" in text]


async def handed_over(forge):
    """The node's next read is some seconds away."""
    issue = forge.open_issue("triage", "Add it", "Please")
    await sleep(2)
    forge.label("ada", issue, "crewlet")
    return issue


@pytest.mark.parametrize("after_s", [0, 5])
@pytest.mark.parametrize("part", ["title", "body"])
def test_an_edit_before_the_first_read_needs_a_new_hand_over(part, after_s):
    async def story(scene, forge):
        issue = await handed_over(forge)
        await sleep(after_s)
        forge.edit_issue("triage", issue, **{part: "In blue"})
        await sleep(2)
        forge.comment("triage", issue, "Thanks")
        for state in ("closed", "open"):
            forge.edit_issue("triage", issue, state=state)
        await sleep(200)
        assert (await scene.items(), scene.asked()) == ([], [])
        [notice] = notices(forge, issue)
        assert notice.startswith("@ada ")

        forge.label("ada", issue)
        forge.label("ada", issue, "crewlet")
        await scene.polled()
        assert "In blue" in scene.asked()[0].text
        assert notices(forge, issue) == [notice]

    played(story)


@pytest.mark.parametrize("act", ["comment", "earlier edit", "writer's title", "second hand-over"])
def test_what_is_no_later_edit_of_a_stranger_costs_no_question(act):
    async def story(scene, forge):
        issue = forge.open_issue("triage", "Add it", "Please")
        if act == "earlier edit":
            forge.edit_issue("triage", issue, title="Add this", body="Now")
        await sleep(2)
        forge.label("ada", issue, "crewlet")
        await sleep(2)
        forge.comment("triage", issue, "Thanks")
        if act == "writer's title":
            forge.edit_issue("reviewer", issue, title="Add division")
        if act == "second hand-over":
            forge.edit_issue("triage", issue, body="Now")
            await sleep(2)
            forge.edit_issue("ada", issue, assignees=["fixer"])
        await scene.polled()
        assert (len(await scene.items()), notices(forge, issue)) == (1, [])

    played(story)


def test_a_list_that_is_older_than_the_hand_over_gives_no_text():
    def outdated(request, send):
        response = send(request)
        if not request.url.path.endswith("/issues") or response.status_code != 200:
            return response
        return httpx2.Response(200, json=[one | {"body": "In blue"} for one in response.json()])

    async def story(scene, forge):
        forge.fault = outdated
        await scene.labelled("triage")
        assert "In blue" not in scene.asked()[0].text

    played(story)


@pytest.mark.parametrize(("is_changed", "items"), [(False, 1), (True, 0)])
def test_without_graphql_each_later_change_counts_as_an_edit(is_changed, items):
    def refuse(request, send):
        if request.url.path.endswith("/graphql"):
            return httpx2.Response(200, json={"errors": [{"message": "Not accessible"}]})
        return send(request)

    async def story(scene, forge):
        forge.fault = refuse
        issue = await handed_over(forge)
        await sleep(2)
        if is_changed:
            forge.comment("triage", issue, "Thanks")
        await scene.polled()
        assert (len(await scene.items()), len(notices(forge, issue))) == (items, 1 - items)

    played(story)


def test_a_writer_whose_account_the_node_uses_is_told_in_the_inbox():
    async def story(scene, forge):
        forge.edit_issue("triage", await handed_over(forge), body="In blue")
        await sleep(200)
        [hint] = await scene.items()
        assert (hint.assignee, scene.asked()) == ("ada", [])
        assert "In blue" not in (await scene.item(hint.key)).body

    played(story, account="ada")


def test_an_item_that_was_filed_before_a_failure_is_linked_despite_an_edit(monkeypatch):
    async def story(scene, forge):
        async def fail(*_):
            forge.edit_issue("triage", 1, body="In blue")
            raise TimeoutError

        with monkeypatch.context() as patch:
            patch.setattr("crewlet.features.landing.forge.links.LinkStore.attach", fail)
            await handed_over(forge)
            await scene.polled()
        await scene.polled()
        forge.comment("ada", 1, "Go on")
        await scene.polled()
        assert (len(await scene.items()), notices(forge, 1)) == (1, [])
        assert "Go on" in scene.asked()[-1].text
        assert not any("In blue" in one.text for one in scene.asked())

    played(story)


def test_a_poll_of_the_same_repository_does_not_bring_the_edit(monkeypatch):
    rigs = []

    def client(url):
        def answer(request):
            return rigs[0].send(request) if rigs else httpx2.Response(503)

        return httpx2.AsyncClient(transport=httpx2.MockTransport(answer))

    async def story(scene, forge):
        rigs.append(forge)
        await sleep(130)
        issue = forge.open_issue("triage", "Add it", "Please")
        await sleep(5)
        forge.edit_issue("ada", issue, assignees=["fixer"])
        forge.edit_issue("triage", issue, body="In blue")
        await scene.polled()
        forge.comment("ada", issue, "@fixer go on")
        await sleep(130)
        assert scene.asked() == []

    monkeypatch.setattr("crewlet.features.outbound.api.open_client", client)
    polled = 'integrations: {github: {poll: [acme/app], token: "${T}"}}'
    played(story, more=f'{polled}\napi_urls: {{github: "https://git.invalid/api/v3"}}')


@pytest.mark.parametrize(("version", "is_edited"), [(None, True), (0, False), (1, True)])
def test_a_later_gitea_tells_that_a_text_was_never_edited(version, is_edited):
    async def act(rig, client):
        issue = {"updated_at": "2026-01-01T00:00:09Z", "content_version": version}
        assert await client.may_be_edited(issue, seconds(issue, "updated_at") - 1) == is_edited

    with_client(act, "gitea")
