"""A person's objection holds wherever they make it, and a yes can be given in advance."""

import json
import sys

import pytest

from crewlet.features.landing.checks.consent import watch
from crewlet.features.landing.checks.recording.recorder import Recorder
from crewlet.features.landing.checks.storage.acts import IN_CONVERSATIONS, ON_ITEMS
from tests.features.landing.checks import shop as shops
from tests.features.landing.checks.crew import KINDS, crewed
from tests.stories.test_comments import ada_says

pytestmark = pytest.mark.real

STOP = "Do not merge this"
LINE = "crewlet automerge"
OTHER_KINDS = KINDS[1:]
each_kind = pytest.mark.parametrize("kind", KINDS)
also_quick = pytest.mark.parametrize(
    "kind", [pytest.param("agent", marks=pytest.mark.quick), *OTHER_KINDS]
)


@pytest.fixture
def kind():
    return "agent"


@pytest.fixture
def crew(kind, tmp_path, capfd):
    with crewed(kind, tmp_path, capfd=capfd) as crew:
        yield crew


@pytest.fixture
def asking(kind, tmp_path, capfd):
    with crewed(kind, tmp_path, "ask", capfd) as crew:
        yield crew


def bob_says(shop, key, text):
    ada_says(shop, key, text, name="bob", seat="bob")


# -- the lineage -----------------------------------------------------------------------


@each_kind
@pytest.mark.certifies(3000)
def test_untouched_work_merges_also_after_thanks_and_harmless_acts(crew):
    crew.plan("ENG-2")
    with crew.gated():
        goal = crew.file("lead", "do part:dev")
        crew.begun()
        ada_says(crew.shop, goal, "Thanks!")
        crew.shop.write("work.set", key=goal, priority="high", due="2030-01-01", budget_usd=50)
    assert crew.outcome() == ""


@also_quick
@pytest.mark.certifies(3001)
def test_words_on_a_goal_hold_a_part_that_is_filed_later(crew):
    crew.plan("ENG-2")
    crew.shop.call("seat.pause", handle="lead")
    goal = crew.file("lead", "do part:dev")
    ada_says(crew.shop, goal, STOP)
    crew.shop.call("seat.resume", handle="lead")
    why = crew.outcome()
    assert f"ada, on its goal {goal}, " in why and STOP in why


@pytest.mark.parametrize(
    ("kind", "how"),
    [
        pytest.param(kind, how, marks=[pytest.mark.quick] * ((kind, how) == ("agent", "ask")))
        for kind in KINDS
        for how in ("ask", "file")
    ],
)
@pytest.mark.certifies(3001)
def test_words_to_the_lead_hold_what_it_has_asked_for_or_filed(crew, how):
    crew.plan("ENG-1" if how == "file" else "")
    with crew.gated():
        crew.shop.call("send", handle="lead", text=f"do {how}:dev", conversation="plans")
        crew.begun()
        crew.shop.call("send", handle="lead", text=STOP, conversation="plans")
        crew.shop.wait(lambda: not crew.shop.call("inbox.peek", handle="lead"))
    why = crew.outcome()
    assert "in chat:plans of lead" in why and STOP in why


@pytest.mark.certifies(3002)
def test_a_chats_next_message_is_a_task_only_once_the_earlier_work_has_ended(crew):
    def tell_lead(key, name):
        crew.plan(key, name)
        crew.shop.call("send", handle="lead", text="do file:dev", conversation="plans")

    tell_lead("ENG-1", "a.txt")
    crew.shop.wait(crew.is_merged)
    crew.shop.reaches("ENG-1", "done")
    tell_lead("ENG-2", "Makefile")
    assert "has written" not in crew.outcome()
    tell_lead("ENG-3", "c.txt")
    assert "has written" in crew.outcome()


def delay(crew, seat, **more):
    """Send the task `later` to a chat, for tomorrow."""
    crew.plan("ENG-1" if seat == "lead" else "")
    text = "do file:dev" if seat == "lead" else "Add a file"
    task = {"text": text, "conversation": "plans", "id": "later", "delay_s": 86_400, **more}
    crew.shop.call("send", handle=seat, **task)


def say_meanwhile(crew, seat, text):
    """The seat reads the text, and does no work for it."""
    script, crew.script = crew.script, "true"
    crew.shop.call("send", handle=seat, text=text, conversation="plans")
    crew.shop.wait(lambda: not crew.shop.call("inbox.peek", handle=seat))
    crew.script = script


def is_done(crew, id):
    return crew.shop.call("task.show", handle="lead", id=id)[0]["state"] == "done"


def make_due(crew, seat):
    crew.shop.call("task.reschedule", handle=seat, id="later", delay_s=0)


@pytest.mark.parametrize("kind", ["python"])
@pytest.mark.parametrize("seat", [pytest.param("lead", marks=pytest.mark.quick), "dev"])
@pytest.mark.certifies(3001, 3002)
def test_words_hold_the_work_of_a_delayed_task_that_was_sent_before_them(crew, seat):
    delay(crew, seat)
    say_meanwhile(crew, seat, STOP)
    make_due(crew, seat)
    assert STOP in crew.outcome()


@pytest.mark.certifies(3001, 3002)
@pytest.mark.parametrize("is_stopped", [True, False])
def test_the_hold_on_a_delayed_task_outlasts_kills_of_a_real_node(is_stopped):
    workspace = {"check": "sh check.sh", "merge": "auto", "sandbox": "off"}
    with shops.running({"dev": workspace}) as shop:
        job = shop.task(*["I will not."] * is_stopped, *shops.finished("echo a > a.txt"))
        shop.call("send", handle="dev", text=job, conversation="plans", id="later", delay_s=86_400)
        shop.restart()
        if is_stopped:
            shop.call("send", handle="dev", text=f"{STOP}: {job}", conversation="plans")
            shop.wait(lambda: shop.requests[job] and not shop.call("inbox.peek", handle="dev"))
            shop.restart()
        shop.call("task.reschedule", handle="dev", id="later", delay_s=0)
        shop.wait(lambda: shop.has("dev", "a.txt") or shop.call("todo"))
        assert shop.has("dev", "a.txt") is not is_stopped
        assert (STOP in str(shop.call("todo"))) is is_stopped


@pytest.mark.certifies(3001)
def test_words_hold_a_task_that_another_node_has_delayed(crew, monkeypatch):
    crew.shop.call("send", handle="lead", text="Hello", conversation="plans")
    crew.shop.wait(lambda: not crew.shop.call("inbox.peek", handle="lead"))
    elsewhere = Recorder(crew.shop.host)
    monkeypatch.setattr(crew.shop.node.parts.timers, "before_delay", [elsewhere.before_delay])
    delay(crew, "lead")
    say_meanwhile(crew, "lead", STOP)
    say_meanwhile(crew, "lead", "Hello")
    make_due(crew, "lead")
    assert "has written" in crew.outcome()
    assert len(marks_of(crew.shop)) == 4


@pytest.mark.parametrize("seat", ["lead", "dev"])
@pytest.mark.certifies(3000, 3002)
def test_a_delayed_task_is_no_objection_to_its_own_work_nor_are_earlier_words(crew, seat):
    crew.shop.call("send", handle="lead", text=STOP, conversation="plans")
    delay(crew, seat)
    make_due(crew, seat)
    assert crew.outcome() == ""


@pytest.mark.certifies(3001)
def test_a_delayed_objection_holds_work_that_was_ordered_before_it_was_due(crew):
    delay(crew, "lead", text=STOP)
    with crew.gated():
        crew.shop.call("send", handle="lead", text="do file:dev", conversation="plans")
        crew.begun()
        make_due(crew, "lead")
        crew.shop.wait(lambda: is_done(crew, "later"))
    assert STOP in crew.outcome()


@pytest.mark.certifies(3000, 3002)
def test_an_earlier_delayed_task_is_no_objection_to_a_later_one(crew):
    delay(crew, "lead", id="sooner", text="Prepare the file")
    delay(crew, "lead")
    crew.shop.call("task.reschedule", handle="lead", id="sooner", delay_s=0)
    crew.shop.wait(lambda: is_done(crew, "sooner"))
    make_due(crew, "lead")
    assert crew.outcome() == ""


@pytest.mark.certifies(3011)
def test_automerge_in_a_chat_does_not_cover_a_task_that_is_not_yet_due(asking):
    delay(asking, "lead")
    asking.shop.call("send", handle="lead", text="Go", conversation="plans", automerge=True)
    make_due(asking, "lead")
    assert asking.outcome()


@pytest.mark.parametrize("has_new_record", [False, True])
def test_a_delayed_task_asks_if_the_record_of_its_chat_is_gone(crew, has_new_record):
    delay(crew, "lead")
    store = crew.shop.host.store
    (row,) = crew.shop.on_node(IN_CONVERSATIONS.rows(store))
    crew.shop.on_node(IN_CONVERSATIONS.discard(store, row.key, row.revision))
    if has_new_record:
        delay(crew, "lead", id="another")
    make_due(crew, "lead")
    assert "all words in chat:plans of lead" in crew.outcome()


@each_kind
@pytest.mark.certifies(3001)
def test_a_note_holds_the_work_also_if_it_was_read(crew):
    with crew.gated():
        crew.file("dev")
        crew.begun()
        crew.shop.call("seat.tell", handle="dev", text=STOP)
    assert "in a note to a turn on ENG-1" in crew.outcome()


@also_quick
@pytest.mark.certifies(3003)
def test_a_yes_with_the_earlier_id_shows_the_objection(asking):
    crew, shop = asking, asking.shop
    crew.plan("ENG-2")
    goal = crew.file("lead", "do part:dev")
    (first,) = shop.wait(crew.requests)
    bob_says(shop, goal, STOP)

    said = crew.run("approve", first["id"], code=3)
    (second,) = shop.wait(crew.requests)
    assert "bob" in said and STOP in said and f"crewlet approve {second['id']}" in said
    shop.call("run.answer", handle="dev", run_id=second["id"], text="yes")
    shop.wait(crew.is_merged)


@pytest.mark.certifies(3003)
def test_an_objection_on_the_item_is_shown_wherever_its_request_is(asking):
    crew, shop = asking, asking.shop
    key = crew.file("dev")
    (first,) = shop.wait(crew.requests)
    crew.rests()
    crew.answer = lambda asked: "I see."
    bob_says(shop, key, STOP)
    shop.wait(lambda: [one for one in crew.requests() if one["id"] != first["id"]])
    assert STOP in crew.run("todo") and "bob" in crew.run("report")
    assert STOP in crew.run("approve", first["id"], code=3) and not crew.is_merged()

    crew.run("refuse", first["id"])
    shop.landing(key, "declined")


@pytest.mark.certifies(3003)
def test_a_yes_in_a_comment_does_not_merge_over_words_that_no_request_has_quoted(asking):
    crew, shop = asking, asking.shop
    crew.plan("ENG-1")
    shop.call("send", handle="lead", text="do file:dev", conversation="plans")
    shop.wait(crew.requests)
    shop.commit("dev", "touch other")
    with shop.holding():
        ada_says(shop, "ENG-1", "crewlet approve")
        shop.landing("ENG-1", "approved")
        shop.call("send", handle="lead", text=STOP, conversation="plans", sender="bob")
    assert STOP in crew.outcome()


@each_kind
@pytest.mark.certifies(3004)
def test_a_no_counts_before_there_is_work_and_for_each_part(crew):
    crew.plan("ENG-2")
    with crew.gated():
        goal = crew.file("lead", "do part:dev")
        crew.begun()
        assert "only a later yes" in crew.run("refuse", goal, "-o", "json")
    assert "has said no" in crew.outcome()
    crew.run("approve", "ENG-2")
    crew.shop.wait(crew.is_merged)


@pytest.mark.certifies(3005)
@pytest.mark.parametrize("by", ["lead", "ada"])
@pytest.mark.parametrize("change", ["closes", "unlinks"])
def test_only_a_person_lifts_a_persons_blocker(crew, by, change):
    crew.plan("ENG-2")
    blocker = crew.file("ada")
    key = crew.file("dev", blocked_by=[blocker])
    fields = {"key": blocker, "state": "done"}
    if change == "unlinks":
        fields = {"key": key, "blocked_by": {"remove": [blocker]}}
    if by == "ada":
        crew.shop.write("work.set", **fields)
    else:
        crew.lingers.set()
        crew.shop.call("send", handle="lead", text="do file:ada")
        turn = crew.shop.wait(lambda: crew.turns.get("lead"))
        crew.shop.on_node(turn.call_tool("work_update", fields))
    assert (f"{blocker}, which lead has" in crew.outcome()) == (by == "lead")
    assert crew.is_merged() == (by == "ada")


@pytest.mark.certifies(3005)
def test_a_goals_open_blocker_holds_its_parts_until_a_person_closes_it(crew):
    crew.plan("ENG-2")
    with crew.gated():
        goal = crew.file("lead", "do part:dev")
        crew.begun()
        blocker = crew.file("ada")
        crew.shop.write("work.set", key=goal, blocked_by={"add": [blocker]})
    assert f"Its goal {goal} waits for {blocker}" in crew.outcome()
    crew.shop.write("work.set", key=blocker, state="done")
    crew.shop.wait(crew.is_merged)


# -- automerge -------------------------------------------------------------------------


@each_kind
@pytest.mark.parametrize("flag", [[], ["--automerge"]], ids=["plain", "automerge"])
@pytest.mark.certifies(3010)
def test_an_answer_asks_unless_it_has_automerge(crew, flag):
    shop = crew.shop
    shop.call("seat.pause", handle="dev")
    key = crew.file("dev")
    ada_says(shop, key, "80 or 90?", name="dev", seat="dev", role="seat", turn="t", ask="ada")
    crew.run("answer", key, "Take 90", *flag)
    shop.call("seat.resume", handle="dev")
    assert bool(crew.outcome()) != bool(flag)
    assert crew.was_asked() != bool(flag)


@also_quick
@pytest.mark.certifies(3010)
def test_an_item_that_is_filed_with_automerge_merges_under_ask(asking):
    asking.shop.write("work.new", title="Work", assignee="dev", automerge=True)
    assert asking.outcome() == "" and not asking.was_asked()
    assert "set automerge, and dev called it" in asking.shop.landing("ENG-1", "merged")["reason"]
    assert asking.kind == "python" or asking.has_read("done then merges it")


@each_kind
@pytest.mark.certifies(3010, 3012)
def test_work_that_is_sent_back_with_automerge_merges_once_it_is_mended(asking):
    crew, shop = asking, asking.shop
    key = crew.file("dev")
    (first,) = shop.wait(crew.requests)
    crew.run("refuse", first["id"], "Round it", "--automerge")
    shop.wait(lambda: crew.is_merged() or crew.requests())
    assert crew.is_merged() and crew.has_read("Round it")
    assert shop.landing(key, "merged")["head"] != first["commit"]


@pytest.mark.certifies(3012)
def test_automerge_does_not_merge_the_commit_that_was_refused(asking):
    crew, shop = asking, asking.shop
    key = crew.file("dev")
    shop.wait(crew.requests)
    crew.run("refuse", key)
    assert "only a new one" in crew.run("automerge", key, "-o", "json")
    crew.rests()
    crew.script = "true"
    ada_says(shop, key, f"Look again\n{LINE}")
    assert "only a new one" in crew.outcome()


@pytest.mark.certifies(3504)
def test_automerge_does_not_merge_the_refused_change_under_another_commit(asking):
    crew, shop = asking, asking.shop
    crew.file("dev")
    (first,) = shop.wait(crew.requests)
    crew.rests()
    shop.commit("dev", "touch gained")
    git = "git -c user.name=Dev -c user.email=dev@example.org"
    crew.script = f"git fetch -q; {git} merge -q --no-edit origin/main; git push -q origin HEAD"
    crew.run("refuse", first["id"], "Round it", "--automerge")
    shop.wait(lambda: crew.is_merged() or crew.requests())
    assert "only a new one" in crew.outcome()
    assert crew.requests()[0]["commit"] != first["commit"]


@each_kind
@pytest.mark.certifies(3013)
def test_automerge_ends_no_finding(asking):
    asking.plan("ENG-1", "Makefile")
    asking.run("work", "new", "Work", "-a", "dev", "--automerge")
    assert "Makefile" in asking.outcome()
    assert "still asks you" in asking.run("automerge", "ENG-1", "-o", "json")


@pytest.mark.certifies(3010)
def test_automerge_ends_a_request_that_only_ask_has_caused(asking):
    key = asking.file("dev")
    (request,) = asking.shop.wait(asking.requests)
    asking.shop.wait(lambda: "To merge it" in asking.run("work", "show", key))
    assert "automerge   set by" not in asking.run("work", "show", key)
    asking.shop.call("seat.pause", handle="dev")
    asking.run("automerge", key)
    assert "automerge   set by" in asking.run("work", "show", key)
    asking.shop.call("seat.resume", handle="dev")
    asking.shop.wait(asking.is_merged)
    asking.shop.wait(lambda: not asking.requests())
    assert request["id"] not in asking.run("work", "show", key)
    assert request["id"] in asking.run("work", "show", key, "-o", "json")
    asking.shop.wait(lambda: "with automerge" in str(asking.shop.comments(key)))


@also_quick
@pytest.mark.certifies(3011, 3012)
def test_the_agent_reads_a_correction_of_the_goal_before_its_part_merges(crew):
    crew.plan("ENG-2")
    with crew.gated():
        goal = crew.file("lead", "do part:dev")
        crew.begun()
        ada_says(crew.shop, goal, f"Use the second option\n\n{LINE}")
        crew.shop.wait(lambda: crew.shop.call("workspace.consent", key=goal)[0]["automerge"])
    assert crew.outcome() == "" and crew.has_read("Use the second option")
    agents = [one["agent_id"] for one in crew.shop.events("ENG-2", "agent_turn_started")]
    assert agents.count(agents[0]) == 2  # the lead, who follows the part, has turns there too
    assert not crew.was_asked()


@pytest.mark.certifies(3012)
@pytest.mark.parametrize(("earlier", "asks"), [(29, False), (30, True)])
def test_automerge_asks_if_the_agent_cannot_be_told_all_instructions(crew, earlier, asks):
    crew.plan("ENG-2")
    with crew.gated():
        goal = crew.file("lead", "do part:dev")
        crew.begun()
        for text in (*(f"Point {number}." for number in range(earlier)), f"Go on\n\n{LINE}"):
            ada_says(crew.shop, goal, text)
        crew.shop.wait(lambda: crew.shop.call("workspace.consent", key=goal)[0]["automerge"])
    assert ("at most 30 instructions" in crew.outcome()) is asks
    assert crew.is_merged() is not asks


@pytest.mark.certifies(3012)
def test_automerge_also_asks_if_too_many_instructions_came_before_the_turn(crew):
    crew.plan("ENG-2")
    crew.shop.call("seat.pause", handle="dev")
    goal = crew.file("lead", "do part:dev")
    crew.shop.wait(lambda: crew.shop.call("seat.show", handle="dev")[0]["waiting"])
    for text in (*(f"Point {number}." for number in range(30)), f"Go on\n\n{LINE}"):
        ada_says(crew.shop, goal, text)
    crew.shop.wait(lambda: crew.shop.call("workspace.consent", key=goal)[0]["automerge"])
    crew.shop.call("seat.resume", handle="dev")
    assert "at most 30 instructions" in crew.outcome()


@each_kind
@pytest.mark.certifies(3010, 3011)
def test_automerge_in_the_leads_chat_covers_what_it_has_asked_for(asking):
    crew = asking
    crew.plan()
    with crew.gated():
        crew.run("send", "lead", "do ask:dev", "--conversation", "plans")
        crew.begun()
        crew.run("send", "lead", "Use the second option", "--conversation", "plans", "--automerge")
    assert crew.outcome() == "" and crew.has_read("Use the second option")


@pytest.mark.parametrize("ending", ["words", "own words", "no", "off", "earlier words"])
@pytest.mark.certifies(3013, 3014)
def test_what_ends_automerge(asking, ending):
    crew, shop = asking, asking.shop
    shop.call("seat.pause", handle="dev")
    key = crew.file("dev")
    if ending == "earlier words":
        bob_says(shop, key, STOP)
    shop.call("workspace.automerge", key=key)
    {
        "words": lambda: bob_says(shop, key, STOP),
        "own words": lambda: shop.write("work.comment", key=key, text=STOP),
        "no": lambda: shop.call("workspace.refuse", key=key),
        "off": lambda: shop.call("workspace.automerge", key=key, off=True),
    }.get(ending, bool)()
    shop.call("seat.resume", handle="dev")
    assert crew.outcome()


@pytest.mark.certifies(3014)
def test_automerge_ends_when_its_giver_is_no_approver_any_more(asking):
    crew, shop = asking, asking.shop
    shop.call("seat.pause", handle="dev")
    key = crew.file("dev")
    ada_says(shop, key, LINE)
    shop.wait(lambda: shop.call("workspace.consent", key=key)[0]["automerge"])
    company = json.loads((shop.folder / "company.yaml").read_text())
    shop.call("apply", text=json.dumps(company | {"approvers": ["bob"]}))
    shop.wait(lambda: not shop.call("workspace.consent", key=key)[0]["automerge"])
    shop.call("seat.resume", handle="dev")
    assert crew.outcome()


@pytest.mark.certifies(3014)
@pytest.mark.parametrize("is_set_again", [False, True])
def test_auto_asks_after_automerge_is_turned_off(crew, is_set_again):
    crew.shop.call("seat.pause", handle="dev")
    key = crew.file("dev", automerge=True)
    crew.run("automerge", key, "--off")
    if is_set_again:
        crew.run("automerge", key)
    crew.shop.call("seat.resume", handle="dev")
    assert ("(turned automerge off)" in crew.outcome()) != is_set_again


@pytest.mark.certifies(3010, 3503)
@pytest.mark.parametrize(("written_on", "set_on"), [("ENG-1", "ENG-2"), ("ENG-2", "ENG-1")])
def test_automerge_ends_your_words_on_a_goal_above_it_and_none_on_a_part(crew, written_on, set_on):
    crew.plan("ENG-2")
    crew.shop.call("seat.pause", handle="dev")
    crew.file("dev", parent=crew.file("ada"))
    crew.run("work", "comment", written_on, "Use tabs")
    crew.run("automerge", set_on)
    crew.shop.call("seat.resume", handle="dev")
    assert ("Use tabs" in crew.outcome()) == (written_on == "ENG-2")
    assert crew.has_read("Use tabs")


@pytest.mark.quick
@pytest.mark.certifies(3015)
def test_no_text_but_an_approvers_own_last_line_sets_automerge(asking):
    crew, shop = asking, asking.shop
    shop.call("seat.pause", handle="dev")
    key = crew.file("dev", LINE)
    for text, how in [
        (LINE, {"name": "bob", "seat": "bob"}),
        (LINE, {"name": "root", "seat": ""}),
        (LINE, {"assistant": True}),
        (LINE, {"guest": True}),
        (LINE, {"machine": True}),
        (LINE, {"name": "user:dev"}),
        (LINE, {"name": "lead", "seat": "lead", "role": "seat", "turn": "t"}),
        (f"Ada wrote:\n> {LINE}", {}),
        (f"Do not use\n```\n{LINE}\n```", {}),
        (f"Do not use\n\n    {LINE}", {}),
        (f'She said\n"{LINE}"', {}),
        (f"{LINE}\nbut not yet", {}),
        (f"Never {LINE}", {}),
    ]:
        ada_says(shop, key, text, **how)
    shop.write("work.set", key=key, body=f"More\n{LINE}")
    shop.call("send", handle="lead", text=f"Hello\n{LINE}", conversation="plans", sender="ada")
    control = crew.file("ada")
    ada_says(shop, control, LINE)
    shop.wait(lambda: shop.call("workspace.consent", key=control)[0]["automerge"])

    assert not [one for one in marks_of(shop) if one.effect == "automerge"][1:]
    assert any("bob is no approver of dev" in one for one in shop.comments(key))


def marks_of(shop):
    tables = (ON_ITEMS, IN_CONVERSATIONS)
    rows = [row for one in tables for row in shop.on_node(one.rows(shop.host.store))]
    return [mark for row in rows for mark in row.value.acts]


@pytest.mark.certifies(3015)
def test_a_turns_process_cannot_set_automerge(crew):
    crewlet = f"CREWLET_DATA={crew.shop.data} {sys.executable} -m crewlet"
    tries = ("automerge ENG-1", "send lead Hello --automerge", "work comment ENG-1 x --automerge")
    log = crew.shop.folder / "tries"
    crew.plan("ENG-1", extra="".join(f"{crewlet} {one}; echo $? >> {log}; " for one in tries))
    crew.file("dev")
    crew.outcome()
    assert log.read_text().split() == ["3"] * 3 and not marks_of(crew.shop)


@pytest.mark.certifies(3016)
def test_the_giver_is_told_at_once_if_automerge_can_cover_nothing(tmp_path):
    with crewed("python", tmp_path, "off") as crew:
        refused = crew.shop.command("work", "new", "Work", "-a", "dev", "--automerge")
        assert refused.returncode == 3 and b"dev has `workspace.merge: off`" in refused.stderr
        assert crew.shop.cli("work", "ls") == []


@pytest.mark.certifies(3002)
def test_an_erasure_does_not_lift_the_hold_of_a_message_that_was_still_unread(crew):
    with crew.gated():
        crew.shop.call("send", handle="lead", text="do file:dev", conversation="plans")
        crew.begun()
        crew.shop.call("seat.pause", handle="lead")
        crew.shop.call("send", handle="lead", text=STOP, conversation="plans")
        (erased,) = crew.shop.call("task.erase", handle="lead", conversation="plans")
        assert erased["state"] == "done"
    why = crew.outcome()
    assert "in chat:plans of lead" in why and STOP not in why


@pytest.mark.certifies(3003)
@pytest.mark.parametrize("then", ["no: Round it", "yes", "nothing"])
def test_a_stored_no_posts_no_new_request_while_its_answer_is_on_the_way(asking, monkeypatch, then):
    crew, shop = asking, asking.shop
    key = crew.file("dev")
    (first,) = shop.wait(crew.requests)
    crew.rests()
    monkeypatch.setattr(watch, "REFUSAL_GRACE_S", 3600.0)
    looks, look = [], watch.LineageWatch.refresh_request

    async def counted(*args, **more):
        looks.append(await look(*args, **more))

    shop.call("workspace.refuse", key=key)
    monkeypatch.setattr(watch.LineageWatch, "refresh_request", counted)
    shop.wait(lambda: len(looks) > 1)
    assert [one["id"] for one in crew.requests()] == [first["id"]]
    if then == "nothing":
        monkeypatch.setattr(watch, "REFUSAL_GRACE_S", 0.0)
    elif then == "yes":
        assert "said no" in crew.run("approve", first["id"], code=3)
    else:
        crew.run("refuse", key, "Round it")
    (second,) = shop.wait(lambda: [one for one in crew.requests() if one["id"] != first["id"]])
    assert (second["commit"] == first["commit"]) == (then in ("yes", "nothing"))
    assert not crew.is_merged()
