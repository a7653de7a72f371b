"""A person sees whether each open item merges by itself, and at once what their act changes."""

import pytest

from actors.admin import CallFailed
from crewlet.features.supervision.merge_states import reading
from tests.features.landing.checks.crew import crewed
from tests.features.landing.forge.team import working
from tests.stories.test_chats import chatting
from tests.stories.test_comments import ada_says
from tests.stories.test_pull_requests import forge  # noqa: F401 - a fixture

pytestmark = [pytest.mark.real]


@pytest.fixture
def crew(tmp_path, capfd):
    """No agent works, so only the test changes the items."""
    with crewed("python", tmp_path, capfd=capfd) as crew:
        for handle in ("dev", "lead"):
            crew.shop.call("seat.pause", handle=handle)
        yield crew


def states(shop):
    (listing,) = shop.call("state.read", verb="work.ls", args={"limit": 500})
    return {one["key"]: one["merge"]["state"] for one in listing["items"]}


def goal_with_parts(crew, count=2):
    goal = crew.file("lead")
    return goal, *(crew.file("dev", parent=goal) for _ in range(count))


@pytest.mark.quick
@pytest.mark.certifies(3587, 3588)
def test_a_command_names_the_items_that_it_holds_or_frees(crew):
    goal, first, second = goal_with_parts(crew)
    other = crew.file("dev")
    assert set(states(crew.shop).values()) == {"merges"}
    for command, effect in [
        (("work", "comment", goal, "Use tabs"), "ENG-1, ENG-2 and ENG-3 will now ask you."),
        (("refuse", second), "ENG-3 is now held."),
        (("automerge", goal), "ENG-1 and ENG-2 now merge by themselves. ENG-3 is still held."),
        (("work", "set", first, "--add-label", "x"), "ENG-2 will now ask you. Automerge has ended"),
        (("send", "lead", f"Do not merge {other}"), "ENG-4 will now ask you."),
        (("send", "lead", "crewlet refuse ENG-44"), "That has not refused ENG-44: no open item"),
        (("send", "lead", "Go\ncrewlet automerge"), "A message's text sets no automerge here"),
    ]:
        assert f"crewlet: {effect}" in crew.run(*command)
    assert "crewlet:" not in crew.run("work", "set", goal, "--priority", "high")
    assert states(crew.shop) == {goal: "merges", first: "asks", second: "held", other: "asks"}

    rows = {line.split()[0]: line for line in crew.run("work", "ls").splitlines()}
    assert "by itself: automerge of " in rows[goal]
    assert "will ask: " in rows[first] and f"made a change on {first}" in rows[first]
    assert "held: " in rows[second] and "refused it" in rows[second]
    assert "has said no to this work" in crew.run("work", "show", second)


@pytest.mark.quick
@pytest.mark.certifies(3588)
def test_the_word_yes_is_told_its_effect_where_it_approves_nothing(crew):
    key = crew.file("dev", automerge=True)
    printed = crew.run("work", "comment", key, "yes")
    assert f"crewlet: {key} will now ask you. Automerge has ended for {key}." in printed


@pytest.mark.quick
@pytest.mark.certifies(3587)
def test_a_list_agrees_with_a_fresh_reading_after_each_kind_of_change(crew):
    shop = crew.shop
    goal, first, second = goal_with_parts(crew)
    other, blocker, last = crew.file("dev"), crew.file("ada"), crew.file("dev")
    changes = [
        lambda: shop.write("work.set", key=goal, blocked_by={"add": [blocker]}),
        lambda: shop.write("work.set", key=blocker, state="done"),
        lambda: ada_says(shop, other, f"Wait with {first}"),
        lambda: shop.write("work.new", title="Later", body=f"{second} is wrong", assignee="ada"),
        lambda: shop.write("work.set", key=last, parent=other),
        lambda: shop.call("workspace.automerge", key=last),
        lambda: shop.call("workspace.refuse", key=goal),
        lambda: shop.write("work.purge", key=other),
    ]
    seen = [states(shop)]
    for change in changes:
        change()
        fresh = {key: shop.item(key)["merge"]["state"] for key in states(shop)}
        assert states(shop) == fresh
        seen.append(fresh)
    assert [one[first] for one in seen[:4]] == ["merges", "held", "merges", "asks"]
    assert (seen[4][second], seen[5][last], seen[7][second]) == ("asks", "asks", "held")


@pytest.mark.quick
@pytest.mark.certifies(3589)
def test_a_list_reads_again_only_the_states_that_a_change_bears_on(crew, monkeypatch):
    goal, *parts = goal_with_parts(crew, 3)
    others = [crew.file("dev") for _ in range(reading.MAX_SINGLE_READS + 1)]
    assert len(states(crew.shop)) == len(others) + 4
    read = []
    real = reading._reading
    monkeypatch.setattr(
        reading,
        "_reading",
        lambda sources, item, *rest: read.append(item.key) or real(sources, item, *rest),
    )
    states(crew.shop)
    assert read == []
    ada_says(crew.shop, parts[0], "Wait")
    states(crew.shop)
    assert sorted(read) == [goal, *parts]


@pytest.mark.certifies(3588)
@pytest.mark.parametrize("vendor", [pytest.param("slack", marks=pytest.mark.quick), "mattermost"])
def test_a_message_in_a_chat_is_answered_with_its_effect_while_the_agent_is_paused(vendor):
    with chatting(vendor, {"merge": "auto"}) as chat:
        chat.shop.call("seat.pause", handle="dev")
        first, second = chat.shop.file("dev"), chat.shop.file("dev")
        chat.say(f"Do not merge {first} or {second}")
        assert chat.is_answered("ENG-1 and ENG-2 will now ask you.")
        chat.say(f"crewlet automerge {first}")
        assert chat.is_answered("That has not set automerge")


@pytest.mark.certifies(3587)
def test_a_list_and_a_comment_work_while_the_states_cannot_be_read(crew, monkeypatch):
    async def unreadable(*args, **options):
        raise TimeoutError

    goal, *_ = goal_with_parts(crew)
    monkeypatch.setattr("crewlet.features.supervision.merge_states.cache.read_states", unreadable)
    assert "MERGE" not in crew.run("work", "ls")
    assert "crewlet:" not in crew.run("work", "comment", goal, "Wait")


@pytest.mark.quick
@pytest.mark.certifies(3588)
def test_a_comment_on_a_forge_is_answered_there(forge):  # noqa: F811
    with working(forge) as team:
        key, issue = team.hand_over("I need more time.")
        team.after(key)
        assert states(team) == {key: "merges"}
        team.call("seat.pause", handle="dev")
        forge.comment("ada", issue, "Wait for the release")
        team.wait(lambda: any(f"{key} will now ask you." in one for one in forge.comments(issue)))
        assert states(team) == {key: "asks"}
        forge.comment("ada", issue, "Go on\n\ncrewlet automerge")
        freed = f"{key} now merges by itself."
        team.wait(lambda: any(freed in one for one in forge.comments(issue)))


@pytest.mark.quick
@pytest.mark.certifies(3586)
def test_a_form_learns_whether_a_chat_has_automerge(crew):
    def giver():
        place = {"handle": "lead", "conversation": "chat:plans"}
        return crew.shop.call("workspace.automerge_in", **place)[0]["automerge"]

    assert not giver()
    crew.shop.call("send", handle="lead", text="Add a flag", conversation="plans", automerge=True)
    assert giver()
    crew.shop.call("send", handle="lead", text="Name it -v", conversation="plans")
    assert not giver()
    with pytest.raises(CallFailed, match="no seat"):
        crew.shop.call("workspace.automerge_in", conversation="chat:plans")


@pytest.mark.quick
@pytest.mark.certifies(3588)
def test_a_stop_in_the_chat_that_filed_an_item_names_that_item(crew):
    crew.shop.call("seat.resume", handle="lead")
    crew.shop.call("send", handle="lead", text="do file:dev", conversation="plans")
    crew.shop.wait(lambda: states(crew.shop) == {"ENG-1": "merges"})
    (sent,) = crew.shop.call("send", handle="lead", text="Stop", conversation="plans")
    assert sent["merge_effect"] == "ENG-1 will now ask you."
