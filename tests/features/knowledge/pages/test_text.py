"""Diffs and merges of texts."""

import random
import re

import click
import pytest

from crewlet.cli.common.exits import Failed
from crewlet.cli.knowledge import page_edit
from crewlet.cli.work import writes as work_write
from crewlet.features.knowledge.pages import diff
from crewlet.features.knowledge.pages.edits import difference, merged
from crewlet.web.api import sockets
from crewlet.web.live import frames, tabs


def patched(before, patch):
    old, new, at = before.splitlines(keepends=True), [], 0
    for line in patch.replace("\n\\ No newline at end of file\n", "\x00\n").splitlines(True)[2:]:
        line = line.replace("\x00\n", "")
        if hunk := re.match(r"@@ -(\d+),(\d+)", line):
            start = int(hunk[1]) - (hunk[2] != "0")
            new, at = new + old[at:start], start
            continue
        if line[0] != "+":
            assert old[at] == line[1:]
            at += 1
        new += [line[1:]] if line[0] != "-" else []
    return "".join(new + old[at:])


@pytest.mark.parametrize("exact_below", [0, diff.EXACT_BELOW])
def test_a_diff_and_a_difference_turn_one_text_into_the_other(monkeypatch, exact_below):
    monkeypatch.setattr(diff, "EXACT_BELOW", exact_below)
    rng = random.Random(1)
    for _ in range(200):
        lines = [rng.choice(["", "a", str(n)]) for n in range(rng.randrange(30))]
        before = "\n".join(lines)
        after = "\n".join(rng.choice([line] * 8 + ["x\ny", *lines[:2]]) for line in lines)
        assert patched(before, diff.unified(before, after, "a", "b")) == after
        start, end, new = difference(before, after)
        assert before[:start] + new + before[end:] == after


def test_the_diff_of_a_long_text_shows_only_what_changed():
    before = "".join(f"line {n}\n\n" for n in range(2000))
    after = before.replace("line 5\n", "five\n").replace("line 1990\n", "")
    assert len(diff.unified(before, after, "a", "b").splitlines()) == 19


def test_only_changes_in_different_places_are_merged():
    base = "one\n\ntwo\nthree\n"
    assert merged(base, "1\n\ntwo\nthree\n", "one\n\ntwo\n3\n") == "1\n\ntwo\n3\n"
    assert merged(base, "one\n\n2\nthree\n", "one\n\ntwo\n3\n") is None
    assert merged(base, base + "mine", base + "theirs") is None
    assert merged(base, base, "theirs") == "theirs"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_work_items_and_pages_read_the_same_files(tmp_path, encoding):
    (file := tmp_path / "text").write_bytes("café".encode(encoding))
    assert work_write._text(None, str(file)) == page_edit._text_of(file.read_bytes(), "") == "café"


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-be", "utf-32", "cp1252"])
def test_work_items_and_pages_refuse_the_same_files(tmp_path, encoding):
    (file := tmp_path / "a.md").write_bytes("café".encode(encoding))
    with pytest.raises(click.UsageError, match=r"a\.md:1: .*; save it as UTF-8"):
        work_write._text(None, str(file))
    with pytest.raises(Failed, match=r"a\.md:1: .*; save it as UTF-8"):
        page_edit._text_of(file.read_bytes(), "a.md")


def test_the_socket_knows_an_answer_that_is_masked_already():
    assert tabs.encode(frames.Answer(1, {})).startswith(sockets._ANSWER)
