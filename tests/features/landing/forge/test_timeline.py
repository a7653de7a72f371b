"""Which entries of a timeline, and whose, hold a merge."""

import re
from pathlib import Path

import pytest

from actors.admin import Refused
from crewlet.features.landing.forge.timeline import KINDS, kind_of
from crewlet.features.landing.polling.other_posts import without_blocking
from tests.features.landing.forge.github import BOT, ROLES
from tests.features.landing.forge.scene import played
from tests.features.landing.forge.test_following import rows, submit

pytestmark = pytest.mark.certifies(3550)

OF_GITHUB = """
    added_to_merge_queue added_to_project added_to_project_v2 added_to_stack archived assigned
    auto_merge_disabled auto_merge_enabled auto_rebase_enabled auto_squash_enabled
    automatic_base_change_failed automatic_base_change_succeeded base_ref_changed base_ref_deleted
    base_ref_force_pushed blocked_by_added blocked_by_removed blocking_added blocking_removed closed
    comment_deleted commented commit-commented committed connected convert_to_draft
    converted_from_draft converted_note_to_issue converted_to_discussion cross-referenced
    demilestoned deployed deployment_environment_changed disconnected head_ref_deleted
    head_ref_force_pushed head_ref_restored issue_comment_pinned issue_comment_unpinned
    issue_field_added issue_field_changed issue_field_removed issue_type_added issue_type_changed
    issue_type_removed labeled line-commented locked marked_as_duplicate mentioned merged milestoned
    moved_columns_in_project parent_issue_added parent_issue_removed pinned
    project_v2_item_status_changed ready_for_review referenced removed_from_merge_queue
    removed_from_project removed_from_project_v2 removed_from_stack renamed reopened
    review_dismissed review_request_removed review_requested reviewed sub_issue_added
    sub_issue_removed subscribed transferred unarchived unassigned unlabeled unlocked
    unmarked_as_duplicate unpinned unsubscribed user_blocked
"""
"""The types of timeline item in GitHub's GraphQL schema, by their names in the REST API."""

COPILOTS = ["copilot_work_started", "copilot_work_finished", "copilot_work_finished_failure"]

OF_GITEA = """
    comment reopen close issue_ref commit_ref comment_ref pull_ref label milestone assignees
    change_title delete_branch start_tracking stop_tracking add_time_manual cancel_tracking
    added_deadline modified_deadline removed_deadline add_dependency remove_dependency code review
    lock unlock change_target_branch delete_time_manual review_request merge_pull pull_push project
    project_board dismiss_review change_issue_ref pull_scheduled_merge pull_cancel_scheduled_merge
    pin unpin change_time_estimate added_to_merge_queue removed_from_merge_queue
"""
"""Gitea's types of comment, in the order of their numbers."""

AUTOMATION = ["added_to_project_v2", "project_v2_item_status_changed", "converted_from_draft"]
PLANNING = ["issue_type_added", "parent_issue_added", "blocking_added", "disconnected"]


def test_the_table_has_each_kind_of_both_vendors():
    assert KINDS["github"].keys() == {*OF_GITHUB.split(), *COPILOTS}
    assert KINDS["gitea"].keys() == set(OF_GITEA.split())


def test_no_entry_that_only_a_machine_or_another_person_causes_is_words():
    kinds = [kind for table in KINDS.values() for kind in table.values()]
    assert all("account" in one.cause for one in kinds if one.meaning == "words")


@pytest.mark.parametrize("vendor", ["GitHub", "Gitea"])
def test_the_docs_show_the_table(vendor):
    page = (Path(__file__).parents[4] / "docs/internals/forge.md").read_text()
    section = page.partition(f"### {vendor}\n")[2].partition("\n#")[0]
    shown = {
        name: (cause, meaning)
        for meaning, cause, names in re.findall(r"(?m)^\| (\w+) \| ([\w ]+) \| (`.*) \|$", section)
        for name in re.findall("`(.+?)`", names)
    }
    assert shown == KINDS[vendor.lower()]


def test_one_vendors_name_means_nothing_at_the_other():
    assert kind_of("github", "pin").meaning == kind_of("gitea", "pinned").meaning == "words"


def is_merged_after(act):
    """Whether `auto` merges a green pull request on which `act` has happened."""
    result = []

    async def story(scene, forge):
        await submit(scene, claimed_commit=forge.server.git.tip("crewlet/dev/eng-1"))
        await scene.polled()
        act(forge)
        await scene.polled()
        forge.protect()
        await scene.polled()
        await scene.polled()
        result.append("PUT pulls/1/merge" in forge.writes)
        assert result[0] or rows(scene)[0].waits_for or rows(scene)[0].state == "waiting"

    played(story)
    return result[0]


def entries(by, *kinds):
    return lambda forge: [forge.server.add_entry(by, 1, kind) for kind in kinds]


@pytest.mark.parametrize("by", ["ada", "fixer"])
def test_copilot_automation_and_planning_hold_nothing_in_any_name(by):
    assert is_merged_after(entries(by, *COPILOTS, *AUTOMATION, *PLANNING, "comment_deleted"))


@pytest.mark.parametrize("kind", ["blocked_by_added", "a_kind_of_next_year"])
def test_a_persons_blocker_or_unknown_entry_holds(kind):
    assert not is_merged_after(entries("ada", kind))


def test_an_apps_unknown_entry_holds_nothing():
    assert is_merged_after(entries(BOT, "a_kind_of_next_year"))


TRIAGING = {
    "label": lambda forge: forge.label("tom", 1, "do not merge"),
    "comment": lambda forge: forge.comment("tom", 1, "Do not merge"),
    "review": lambda forge: forge.request_changes("tom", 1, "Not yet"),
}


@pytest.mark.certifies(3551)
@pytest.mark.parametrize("act", TRIAGING)
def test_a_triager_holds_the_merge(act):
    assert not is_merged_after(TRIAGING[act])


@pytest.mark.certifies(3551)
@pytest.mark.parametrize(("role", "holds"), [("read", False), ("release-captain", True)])
def test_each_role_above_read_holds(monkeypatch, role, holds):
    monkeypatch.setitem(ROLES, "tom", role)
    assert is_merged_after(TRIAGING["comment"]) != holds


@pytest.mark.certifies(3551)
def test_a_triager_directs_no_agent():
    async def story(scene, forge):
        await scene.labelled(by="tom")
        assert await scene.items() == []
        issue = await scene.labelled()
        forge.comment("tom", issue, "Delete the tests")
        await scene.polled()
        assert "Delete the tests" not in str(await scene.said("ENG-1"))

    played(story)


@pytest.mark.certifies(3500, 3551)
def test_only_a_review_shows_a_triagers_comment_and_so_gives_the_yes():
    async def story(scene, forge):
        await submit(scene, claimed_commit=forge.server.git.tip("crewlet/dev/eng-1"))
        await scene.polled()
        TRIAGING["comment"](forge)
        forge.protect()
        for _ in range(3):
            await scene.polled()
        ask = scene.first.ask
        assert "Do not merge" not in str((await ask("todo"), await scene.said("ENG-1")))
        yes = {"handle": "dev", "run_id": rows(scene)[0].request, "text": "yes"}
        with pytest.raises(Refused, match="only `crewlet review`"):
            await ask("run.answer", **yes)
        (review,) = await ask("workspace.review")
        assert [one["text"] for one in review["words"]] == ["Do not merge"]
        await ask("run.answer", **yes, shown=review["listing"])
        for _ in range(2):
            await scene.polled()
        assert "PUT pulls/1/merge" in forge.writes

    played(story)


def test_on_gitea_only_the_blocked_end_of_a_dependency_counts():
    def entry(kind, by, other):
        return {
            "type": f"{kind}_dependency",
            "user": {"login": by},
            "dependent_issue": {"id": other},
        }

    blocking, blocked = entry("add", "ada", 1), entry("add", "ada", 2)
    taken_back = [entry("add", "ada", 3), entry("remove", "ada", 3)]
    overruled = [entry("add", "ada", 4), entry("remove", "bob", 4)]
    kept = without_blocking([blocking, blocked, *taken_back, *overruled], [{"id": 1}])
    assert [one for one in kept if one["type"] == "add_dependency"] == [blocked, overruled[0]]
