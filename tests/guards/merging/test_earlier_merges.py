"""What the node finds of a branch's earlier merges, for its next work and for an undo."""

import asyncio
from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
from msgspec.structs import replace

from actors.admin import Refused
from crewlet.agents.workspaces.clone import HEADS, BareClone
from crewlet.agents.workspaces.repository import Repository
from crewlet.features.landing.checks.git import own_work
from crewlet.features.landing.checks.git.runner import Tips
from crewlet.features.landing.checks.machine import inputs
from crewlet.features.landing.checks.machine.undo import Undo
from crewlet.features.landing.checks.merging import history as merges
from crewlet.features.landing.forge import replies
from crewlet.features.landing.undo import starting, watch
from crewlet.turns.contract.branch import MergeRecord
from tests.guards.merging.rows import MERGED, PULL, PUSHED, at
from tests.guards.test_after_a_merge import History
from tests.guards.virtual import virtual


@pytest.mark.real
@pytest.mark.quick
def test_work_counts_as_merged_only_while_the_base_has_its_merge(tmp_path):
    ids = History(tmp_path).ids
    records = (
        MergeRecord(ids["half"], ids["partial"]),
        MergeRecord(ids["head"], ids["squash"]),
        MergeRecord(ids["more"], ""),
    )
    repository = Repository("", BareClone(tmp_path), {})
    for base, heads in [("edited", ["head"]), ("completed", ["half"]), ("moved", [])]:
        tips = Tips({HEADS + "main": ids[base]}, "work", "main")
        found = own_work._merged_heads(repository, tips, replace(MERGED, merges=records))
        assert asyncio.run(found) == [ids[one] for one in heads]


@pytest.mark.parametrize(("pull", "kept_in"), [(PULL, "refs/pull/2/head"), (None, "")])
@virtual
async def test_an_undo_fetches_the_commits_that_the_clone_lacks(monkeypatch, pull, kept_in):
    fetched = []

    async def fetch(branch, also):
        fetched.append(also)

    async def span_of(*_):
        return "span" if fetched else None

    monkeypatch.setattr(merges, "span_of", span_of)
    merge = merges.last_merge(replace(MERGED, pull=pull))
    for _ in range(2):
        assert await merges.change_of(SimpleNamespace(fetch=fetch), merge, "m") == "span"
    assert fetched == [kept_in]


@virtual
async def test_an_undo_whose_item_was_purged_is_withdrawn_so_that_it_can_start_again(monkeypatch):
    tracker = AsyncMock(
        op_id=Mock(), **{"with_reference.return_value": None, "file.return_value": None}
    )
    monkeypatch.setattr(starting, "ForgeTracker", lambda host: tracker)
    controller = AsyncMock(host=Mock())
    controller.host.company().project_of.return_value = "ENG"
    undo = Undo(key="ENG-1", by="ada", at=at(0), targets=())
    landing = replace(PUSHED, items=(), undo=undo)
    with pytest.raises(Refused, match="run `crewlet undo ENG-1` again"):
        await starting.ensure_item(controller, landing)
    controller.apply.assert_awaited_once_with(landing, inputs.Withdrawn())


@pytest.mark.parametrize(
    ("is_named", "parents", "is_reverted"),
    [(True, ["m", "a"], True), (True, ["z"], False), (True, None, False), (False, ["m"], False)],
)
@virtual
async def test_after_a_conflict_only_a_message_that_names_the_whole_merge_shows_a_revert(
    monkeypatch, is_named, parents, is_reverted
):
    monkeypatch.setattr(watch, "applied", AsyncMock(return_value=Mock(conflicts=["a.txt"])))
    monkeypatch.setattr(watch, "parents_of", AsyncMock(return_value=parents))
    merge, span = merges.last_merge(MERGED), Mock(before="m")
    assert await watch._Search._is_reverted(Mock(), merge, span, is_named=is_named) is is_reverted


@virtual
async def test_each_undo_and_each_comment_of_an_item_is_posted_under_its_own_marker():
    forge, failures = AsyncMock(), Mock(isolated=lambda *_: nullcontext())
    for comment, name in [(1, ""), (1, "undone-a"), (1, "undone-b"), (2, ""), (2, "undone-b")]:
        item = SimpleNamespace(id="id", comments=[SimpleNamespace(number=comment)])
        assert await replies._post_once(forge, failures, 1, "Text", item, name)
    *markers, repeated = (one.args[2] for one in forge.comment_once.await_args_list)
    assert len(set(markers)) == 4 and repeated == markers[2]
