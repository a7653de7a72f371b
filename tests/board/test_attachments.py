"""What a model gets of the files that are attached to its item."""

from __future__ import annotations

import json
from base64 import b64encode
from pathlib import Path

import pytest

from crewlet.agents.models.scripted import Step
from tests.board.team import COMPANY, in_team

PICTURE = (Path(__file__).parents[2] / "docs/dashboard.png").read_bytes()
WITH_FILES = COMPANY + "artifacts: true\nartifact_tools: none\n"


def looks(team, request):
    return "Done." if request.results else Step("work_get", {"key": "ENG-1"})


async def attach(team, data, note="attachment"):
    args = {"note": note, "files": [{"path": "file", "base64": b64encode(data).decode()}]}
    stored = await team.first.one("state.write", verb="artifact.publish", args=args)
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
        ("Größe".encode("utf-16"), "attachment", "text", "Größe"),
        ("Größe".encode("cp1252"), "attachment", "text", "Größe"),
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
