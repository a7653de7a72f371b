"""What a model gets of the files that are attached to its item."""

import json
from base64 import b64encode
from pathlib import Path

import pytest

from actors.admin import Refused
from crewlet.agents.models.scripted import Step
from crewlet.features.artifacts.files.arguments import ListArtifacts
from crewlet.features.artifacts.files.operations import list_artifacts
from tests.features.supervision.board.team import COMPANY, in_team

pytestmark = pytest.mark.slow

PICTURE = (Path(__file__).parents[4] / "docs/dashboard.png").read_bytes()
WITH_FILES = COMPANY + "artifacts: true\nartifact_tools: none\n"


def looks(team, request):
    return "Done." if request.results else Step("work_get", {"key": "ENG-1"})


async def attach(team, data, note="attachment", item=""):
    args = {"note": note, "files": [{"path": "file", "base64": b64encode(data).decode()}]}
    stored = await team.first.one(
        "state.write", verb="artifact.publish", args={**args, "item": item}
    )
    return f"[file](#/artifacts/{stored['id']})"


@pytest.mark.certifies(868)
def test_a_model_sees_a_picture() -> None:
    async def test(team) -> None:
        await team.new(assignee="dev", body=await attach(team, PICTURE), wait_s=20)
        first, second = team.asked()
        assert "To see the attached files, call work_get" in first.text
        assert f"data:image/png;base64,{b64encode(PICTURE).decode()}" in second.text

    in_team(test, looks, company=WITH_FILES)


@pytest.mark.certifies(868)
@pytest.mark.parametrize(
    ("data", "note", "field", "expected"),
    [
        ("Größe".encode("utf-16"), "attachment", "not_shown", "no text in UTF-8"),
        ("Größe".encode("cp1252"), "attachment", "notice", "not valid UTF-8"),
        (b"line\n" * 1000, "attachment", "more", "`offset`: 4000"),
        (b"PK\3\4\0\0", "attachment", "not_shown", "not PNG"),
        (PICTURE + bytes(3 * 2**20), "attachment", "not_shown", "over 3 MiB"),
        (b"salaries", "", "not_shown", "not a file that a person has attached"),
    ],
    ids=["utf-16", "cp1252", "long", "archive", "large", "another artifact"],
)
def test_any_other_file_is_text_or_says_why_it_is_not_shown(data, note, field, expected) -> None:
    async def test(team) -> None:
        await team.new(assignee="dev", body=await attach(team, data, note), wait_s=20)
        (shown,) = json.loads(team.asked()[1].results[0])["attachments"]
        assert expected in shown[field]

    in_team(test, looks, company=WITH_FILES)


@pytest.mark.certifies(1923)
@pytest.mark.parametrize(
    ("data", "text", "notice"),
    [
        ("Größe".encode() + b"\xff", "Größe\ufffd", "not valid"),
        ("日本語".encode()[:-1], "日本\ufffd", "not valid"),
        ("disk: 容量が足りません".encode("shift_jis"), "disk: ", "ask for it in UTF-8"),
        ("disk: 没有足够的空间".encode("gbk"), "disk: ", "ask for it in UTF-8"),
    ],
    ids=["bad byte", "cut utf-8", "shift-jis", "gbk"],
)
def test_a_doubtful_text_has_a_notice(data, text, notice) -> None:
    async def test(team) -> None:
        await team.new(assignee="dev", body=await attach(team, data), wait_s=20)
        (shown,) = json.loads(team.asked()[1].results[0])["attachments"]
        assert shown["text"].startswith(text) and notice in shown["notice"]

    in_team(test, looks, company=WITH_FILES)


@pytest.mark.certifies(875)
def test_a_purge_deletes_the_attachments_that_no_other_item_links() -> None:
    async def test(team) -> None:
        async def purge(**args):
            return await team.first.one(
                "state.write", verb="work.purge", args={"key": "ENG-1", **args}
            )

        async def left(**args):
            found = await team.write(list_artifacts, ListArtifacts(**args))
            return {f"[file](#/artifacts/{one.id})" for one in found.value.artifacts}

        edited, body, comment, shared = [await attach(team, bytes([n])) for n in range(4)]
        other = await attach(team, b"report", note="")
        await team.new(assignee="ada", body=edited)
        await team.set(body=body + shared + other)
        await team.comment(comment)
        await team.new(assignee="ada", body=shared)
        await attach(team, b"pasted, and never posted", item="ENG-1")
        with pytest.raises(Refused, match="not 99"):
            await purge(if_match=99)
        assert len(await left()) == 6
        await purge()
        assert (await left(), await left(trashed=True)) == ({shared, other}, set())
        blobs = team.first.node.broker.blobs
        assert {await blobs.get(id) for id in await blobs.ids()} == {bytes([3]), b"report"}

    in_team(test, company=WITH_FILES)
