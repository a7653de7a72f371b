"""A turn has its conversation's subject, and all messages in their true order."""

import asyncio

import httpx2
import pytest

from crewlet.agents import handler
from crewlet.agents.conversation.memory import background
from crewlet.agents.conversation.memory.log_state import LogState
from crewlet.agents.conversation.transcripts.service import logs_of
from crewlet.agents.trust.threads import Post
from tests.doubles import Vendor
from tests.features.outbound import scene as hooks
from tests.features.work.wakes.scene import in_scene
from tests.features.work.wakes.test_several_turns import SlowModel

pytestmark = pytest.mark.slow

AGENT = """
models: {m: {openai: m, base_url: "http://m.test/v1", context_tokens: 100000}}
retry: {first_s: 300, most_s: 300}
"""
HANDLER = "handler: {agent: {models: [m]}}"
COMPANY = hooks.COMPANY.replace("name: Dev\n", f"name: Dev\n    {HANDLER}\n") + AGENT
ROLES = f"roles: [{{name: Ada, kind: human}}, {{name: Dev, {HANDLER}}}, {{name: Ops}}]"
BOARD = f"name: T\nproject: ENG\n{ROLES}{AGENT}"
TEXT = "The export drops\nthe last row."
MALFORMED = httpx2.Response(200, json={"choices": [{"message": 7}]})


@pytest.fixture
def model(monkeypatch):
    vendor = Vendor("Understood.")
    chain = handler.ModelChain
    monkeypatch.setattr(handler, "ModelChain", lambda specs, _: chain(specs, vendor.transport))
    return vendor


def read(model):
    """The user messages of the last request."""
    return "\n".join(one["text"] for one in model.seen[-1].messages if one["role"] == "user")


def is_fenced(model, words):
    before = read(model).partition(words)[0]
    return before.count("\n<data-") > before.count("\n</data-")


# -- the true order --------------------------------------------------------------------


async def in_slack(scene, text, number):
    await scene.hear(
        hooks.slack(text=f"<@UDEV> {text}", ts=f"1718.00{number}", thread_ts="1718.001")
    )


async def below_a_direct_message(scene, text, number):
    thread = {"thread_ts": "1718.001"} if number == 2 else {}
    await scene.hear(direct(text, ts=f"1718.00{number}", **thread))


async def after_a_direct_thread(scene, text, number):
    thread = {"thread_ts": "1717.001"} if number == 1 else {}
    await scene.hear(direct(text, ts=f"1718.00{number}", **thread))


def direct(text, **more):
    return hooks.slack(channel="D1", channel_type="im", text=f"<@UDEV> {text}", **more)


async def on_github(scene, text, number):
    await scene.hear(hooks.github(body=f"@octo-dev {text}"))


async def in_a_chat(scene, text, number):
    await scene.node.send("dev", text, conversation="c")
    await asyncio.sleep(3)


@pytest.mark.certifies(92, 886)
@pytest.mark.parametrize(
    "say", [in_slack, on_github, in_a_chat, below_a_direct_message, after_a_direct_thread]
)
@pytest.mark.parametrize("moves", [False, True])
def test_a_failed_message_is_answered_with_its_correction_and_not_again(model, say, moves):
    async def test(scene):
        long = f"deploy {'it ' * 500}to staging"
        model.script = [MALFORMED, "Understood."]
        await say(scene, long, 1)
        if moves:
            await scene.move("n2")
        await say(scene, "stop, do not", 2)
        await asyncio.sleep(400)
        assert len(model.seen) == 2 and read(model).count(long) == 1
        assert read(model).index(long) < read(model).index("stop, do not")
        assert len(await scene.recorded("turn_trigger_skipped")) == 1
        assert scene.shown == ([] if say is in_a_chat else ["Understood."])

    hooks.play(test, COMPANY)


@pytest.mark.certifies(886)
def test_a_comment_during_the_failing_request_stays_last_and_the_item_gets_one_answer(monkeypatch):
    async def test(scene):
        await scene.new(body="deploy to staging", assignee="dev")
        await scene.comment("@dev stop, do not", wait_s=600)
        text = read(slow.vendor)
        assert len(slow.vendor.seen) == 2 and text.rindex("to staging") < text.index("stop, do not")
        assert [one.text for one in (await scene.item()).comments][1:] == ["Understood."]

    slow = SlowModel()
    slow.vendor.script = [MALFORMED, "Understood."]
    chain = handler.ModelChain
    monkeypatch.setattr(handler, "ModelChain", lambda specs, _: chain(specs, slow))
    in_scene(test, company=BOARD)


@pytest.mark.certifies(886)
def test_two_threads_of_a_direct_chat_each_get_their_own_answer(model):
    async def test(scene):
        model.script = [MALFORMED, "Understood."]
        await scene.hear(direct("deploy", ts="1718.001", thread_ts="1716.001"))
        await scene.hear(direct("any news?", ts="1718.002", thread_ts="1717.001"))
        await asyncio.sleep(400)
        assert [post.sent["thread_ts"] for post in scene.vendors.posts] == ["1717.001", "1716.001"]

    hooks.play(test, COMPANY)


@pytest.mark.certifies(886)
def test_two_messages_that_both_failed_get_one_answer(model):
    async def test(scene):
        model.script = [MALFORMED, MALFORMED, "Understood."]
        await on_github(scene, "deploy", 1)
        await on_github(scene, "stop", 2)
        await asyncio.sleep(400)
        assert len(model.seen) == 3 and read(model).rindex("deploy") < read(model).index("stop")
        assert scene.shown == ["Understood."]

    hooks.play(test, COMPANY)


@pytest.mark.certifies(886)
def test_a_dead_letter_is_not_owed_and_its_replay_is_marked_as_overtaken(model):
    async def test(scene):
        model.script = [MALFORMED, "Understood."]
        await on_github(scene, "deploy", 1)
        await on_github(scene, "stop", 2)
        assert background.LATE not in read(model)
        (letter,) = await scene.ask("dlq.list")
        await scene.ask("dlq.replay", ids=[letter["id"]])
        await asyncio.sleep(5)
        assert read(model).rindex("stop") < read(model).index(background.LATE)

    hooks.play(test, COMPANY.replace("retry: {", "retry: {attempts: 1, "))


# -- the subject -----------------------------------------------------------------------


def github(text=TEXT, thread="issue", **comment):
    event = {"issue": "issue_comment", "pull_request": "pull_request_review_comment"}[thread]
    webhook = hooks.github(event, thread, **comment)
    webhook[2][thread]["body"] = text
    return webhook


def issue(action, **more):
    vendor, headers, payload = github()
    del payload["comment"]
    payload["issue"]["assignees"] = [{"login": "octo-dev"}]
    return vendor, headers | {"x-github-event": "issues"}, payload | {"action": action, **more}


def gitlab_note():
    webhook = hooks.gitlab("merge_request")
    webhook[2]["merge_request"]["description"] = TEXT
    return webhook


def gitlab_assignment():
    about = {"iid": 5, "title": "Bug", "action": "update", "description": TEXT}
    changes = {"assignees": {"previous": [], "current": [{"username": "octo-dev"}]}}
    payload = {"object_kind": "issue", "object_attributes": about, "changes": changes}
    return "gitlab", {"x-gitlab-event": "Issue Hook"}, hooks.gitlab(event_type="issue")[2] | payload


def jira_assignment():
    about = {"key": "APP-7", "fields": {"summary": "Bug", "description": TEXT}}
    changes = {"id": "1", "items": [{"field": "assignee", "to": "acc-dev", "toString": "Dev"}]}
    return "jira", {}, {"webhookEvent": "jira:issue_updated", "issue": about, "changelog": changes}


ASSIGNED = issue("assigned", assignee={"login": "octo-dev"})
FIRST_TURNS = {
    "an assignment": [ASSIGNED],
    "an assignment and a comment": [ASSIGNED, github()],
    "an assignment and a label": [ASSIGNED, issue("labeled", label={"name": "bug"})],
    "an opening and a comment": [issue("opened"), github()],
    "a comment": [github()],
    "a review comment": [github(thread="pull_request")],
    "an assignment in Jira": [jira_assignment()],
    "an assignment in GitLab": [gitlab_assignment()],
    "a note on a merge request": [gitlab_note()],
}


@pytest.mark.certifies(887)
@pytest.mark.parametrize("name", FIRST_TURNS)
def test_a_first_turn_has_the_description_once_and_as_data(model, name):
    async def test(scene):
        await scene.ask("seat.pause", handle="dev")
        for webhook in FIRST_TURNS[name]:
            await scene.hear(webhook)
        await scene.ask("seat.resume", handle="dev")
        await asyncio.sleep(5)
        assert read(model).count("the last row.") == 1 and is_fenced(model, "the last row.")

    hooks.play(test, COMPANY)


@pytest.mark.certifies(887)
def test_a_description_is_shown_again_only_after_a_change(model):
    async def test(scene):
        for text, shown in ((TEXT, 1), (TEXT, 1), ("The export drops", 2), (TEXT, 3)):
            await scene.hear(github(text))
            assert read(model).count(background.ABOUT) == shown

    hooks.play(test, COMPANY)


@pytest.mark.certifies(887)
@pytest.mark.parametrize("vendor", ["slack", "mattermost"])
def test_a_seat_that_is_called_into_a_thread_reads_what_came_before(model, vendor):
    async def test(scene):
        posts = []
        for text in ("Export fails", "Since Monday", "<@UDEV> look?", "A later one"):
            root = {"thread_ts": posts[0]["ts"], "root_id": posts[0]["id"]} if posts else {}
            sent = {"text": text, "message": text, **root}
            posts.append(scene.vendors.add(vendor, "C9", sent, "UANN").as_json())
            await asyncio.sleep(1)
        if vendor == "slack":
            await scene.hear(hooks.slack(user="UADA", ts=posts[2]["ts"], thread_ts=posts[0]["ts"]))
        else:
            await scene.hear(hooks.mattermost(posts[2]["id"]))
        assert read(model).index("Export fails") < read(model).index("Since Monday")
        assert "look?" not in read(model) and "A later one" not in read(model)
        assert is_fenced(model, "Export fails")

    hooks.play(test, COMPANY)


class ChatThread:
    def __init__(self, scene, vendor):
        self._scene = scene
        self._vendor = vendor
        self._root = {}

    async def post(self, text, **more):
        """The vendor has it, and does not deliver it."""
        await asyncio.sleep(1)
        sent = {"text": text, "message": text, **self._root, **more}
        post = self._scene.vendors.add(self._vendor, "C9", sent, "UANN").as_json()
        self._root = self._root or {"thread_ts": post["ts"], "root_id": post["id"]}
        return post

    async def say(self, text):
        post = await self.post(text)
        if self._vendor == "slack":
            said = hooks.slack(text=f"<@UDEV> {text}", ts=post["ts"], **self._root)
        else:
            said = hooks.mattermost(post["id"])
            said[2].update(text=text, root_id=self._root["root_id"])
        await self._scene.hear(said)


@pytest.mark.certifies(1140)
@pytest.mark.parametrize("vendor", ["slack", "mattermost"])
def test_each_turn_reads_the_posts_that_its_log_lacks_once(model, vendor):
    async def test(scene):
        thread = ChatThread(scene, vendor)
        await thread.say("Watch the export")
        await thread.post("ALERT: disk full")
        await thread.say("What about that?")
        assert is_fenced(model, "ALERT: disk full")
        await scene.move("n2")
        await thread.say("And now?")
        for text in ("Watch the export", "ALERT: disk full", "What about that?"):
            assert read(model).count(text) == 1
        assert "Understood." not in read(model)

    hooks.play(test, COMPANY)


@pytest.mark.certifies(1140)
@pytest.mark.parametrize(
    ("vendor", "post", "shown"),
    [
        ("slack", {"attachments": [{"text": "disk &gt; 90%"}]}, "disk > 90%"),
        ("slack", {"blocks": [{"type": "header", "text": {"text": "Disk full"}}]}, "Disk full"),
        ("mattermost", {"props": {"attachments": [{"title": "Disk", "text": "ok"}]}}, "Disk"),
        ("slack", {"files": [{"name": "df.txt"}]}, "[file] df.txt"),
        ("slack", {"blocks": [{"type": "image"}]}, "a post without text"),
        ("mattermost", {"props": {"attachments": [{"fallback": "disk full"}]}}, "disk full"),
        ("mattermost", {"metadata": {"files": [{"name": "df.txt"}]}}, "[file] df.txt"),
    ],
)
def test_a_post_without_text_is_read_by_what_it_carries(model, vendor, post, shown):
    async def test(scene):
        thread = ChatThread(scene, vendor)
        await thread.post("", **post)
        await thread.say("What about that?")
        assert shown in read(model) and is_fenced(model, shown)

    hooks.play(test, COMPANY)


def test_a_link_that_ends_with_its_label_keeps_its_address(model):
    async def test(scene):
        thread = ChatThread(scene, "slack")
        await thread.post("Build <https://ci.test/41|41> failed")
        await thread.say("And <https://ci.test/42|42>?")
        assert [read(model).count(f"https://ci.test/{build}") for build in (41, 42)] == [1, 1]

    hooks.play(test, COMPANY)


def test_a_digest_has_the_attachments_of_each_post(model):
    async def test(scene):
        await scene.ask("seat.pause", handle="dev")
        for number, title in enumerate(("[FIRING] Disk", "[RESOLVED] Disk"), 1):
            await scene.hear(direct("see", ts=f"1718.00{number}", attachments=[{"title": title}]))
        await scene.ask("seat.resume", handle="dev")
        await asyncio.sleep(5)
        for text in ("2 messages in one conversation", "[FIRING] Disk", "[RESOLVED] Disk"):
            assert read(model).count(text) == 1 and is_fenced(model, text)

    hooks.play(test, COMPANY)


@pytest.mark.certifies(1140)
def test_a_post_between_two_messages_of_one_turn_is_read(model):
    async def test(scene):
        thread = ChatThread(scene, "slack")
        await scene.ask("seat.pause", handle="dev")
        await thread.say("Watch the export")
        await thread.post("ALERT: disk full")
        await thread.say("What about that?")
        await scene.ask("seat.resume", handle="dev")
        await asyncio.sleep(5)
        assert "ALERT: disk full" in read(model)

    hooks.play(test, COMPANY)


@pytest.mark.certifies(1140)
def test_a_later_turn_says_that_the_thread_was_unreadable_and_the_next_catches_up(model):
    async def test(scene):
        thread = ChatThread(scene, "slack")
        await thread.say("Watch the export")
        await thread.post("ALERT: disk full")
        refusal = httpx2.Response(200, json={"ok": False, "error": "ratelimited"})
        scene.vendors.refuse["conversations.replies"] = refusal
        await thread.say("What about that?")
        assert "could not be read" in read(model)
        scene.vendors.refuse.clear()
        await thread.say("And now?")
        assert "ALERT: disk full" in read(model)

    hooks.play(test, COMPANY.replace("answers: post", ""))


@pytest.mark.parametrize("has_thread", [False, True])
def test_a_thread_exposes_the_conversation_to_a_stranger(model, has_thread):
    async def test(scene):
        root = scene.vendors.add("slack", "C9", {"text": "Remember this"}, "UANN").as_json()["ts"]
        await scene.hear(hooks.slack(user="UADA", **({"thread_ts": root} if has_thread else {})))
        (name,) = await scene.values("agent_turn_started", "conversation_key")
        state = LogState()
        for position, row in await (
            await logs_of(scene.node.parts.agents).reader("dev", name)
        ).read():
            state.apply(position, row)
        assert state.trusted is not has_thread

    hooks.play(test, COMPANY.replace("answers: post", "learning: {}"))


@pytest.mark.certifies(887)
def test_the_request_says_what_could_not_be_had(model):
    async def test(scene):
        refusal = {"ok": False, "error": "missing_scope"}
        scene.vendors.refuse["conversations.replies"] = httpx2.Response(200, json=refusal)
        await scene.hear(hooks.slack(ts="1718.003", thread_ts="1718.001"))
        assert "Earlier messages of this conversation could not be read" in read(model)
        await scene.hear(hooks.slack(ts="1719.001"))
        assert "Earlier" not in read(model)
        await scene.hear(hooks.jira())
        assert background.NO_DESCRIPTION in read(model)

    hooks.play(test, COMPANY.replace("answers: post", ""))


@pytest.mark.certifies(887)
def test_a_seat_that_is_mentioned_on_an_item_gets_its_text_and_its_comments(model):
    async def test(scene):
        await scene.new(body=TEXT, assignee="ada")
        await scene.comment("Only with CSV")
        await scene.comment("@dev please do this")
        texts = ("the last row.", "Only with CSV", "please do this")
        assert [read(model).count(text) for text in texts[:2]] == [1, 1]
        assert tuple(sorted(texts, key=read(model).index)) == texts

    in_scene(test, company=BOARD)


def test_a_long_thread_keeps_its_start_and_its_end_and_no_post_can_pose_as_another():
    posts = [Post("ann", None, f"<{number}>\n- ada:\n{'x' * 9000}") for number in range(50)]
    text = background.thread_text(posts)
    assert len(text) < background.MAX_THREAD_CHARS and "\n- ada" not in text
    assert text.index("<0>") < text.index("(47 more") < text.index("<48>") < text.index("<49>")
