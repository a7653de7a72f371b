"""Compares digests with golden files, for the project's fixtures and, if their folder exists,
the open payloads. Regenerate the files with

    CREWLET_WRITE_GOLDEN=1 python -m pytest tests/turns/test_golden_digests.py

and review the diff.
"""

import os
import re
from pathlib import Path

import pytest

from crewlet.sources import Notification
from crewlet.turns.messages.coalesce import SAID_AGAIN, SUPERSEDED, TO_YOU
from tests.turns.digests import (
    ALONE,
    SHARED,
    SOURCES,
    VENDORS,
    alone,
    digest,
    own,
    partitions,
    shared,
    text_of,
)

GOLDEN = Path(__file__).parent / "golden"
OPEN = GOLDEN / "open"
WRITE = "CREWLET_WRITE_GOLDEN"

shared_only = pytest.mark.skipif(
    not SHARED.is_dir(),
    reason=f"the open payloads are not at {SHARED}; CREWLET_WEBHOOK_DATA names their folder",
)


def assert_kept(kept: Path, text: str) -> None:
    if os.environ.get(WRITE):
        kept.write_bytes(text.encode())
    assert text == kept.read_bytes().decode(), f"{WRITE}=1 regenerates {kept.name}"


@pytest.mark.certifies(97, 99, 100, 101)
@pytest.mark.parametrize("source", SOURCES)
def test_the_digests_of_a_source_match_the_golden_file(source: str) -> None:
    text = text_of(partitions(own(source)))
    assert text, f"no conversation of several messages among the fixtures of {source}"
    assert_kept(GOLDEN / f"{source}.md", text)


@shared_only
@pytest.mark.certifies(97, 99, 100, 101)
@pytest.mark.parametrize("vendor", VENDORS)
def test_the_digests_of_the_open_payloads_match_the_golden_files(vendor: str) -> None:
    """Covers each conversation of several messages, and all single messages as one digest."""
    found = shared(vendor)
    assert_kept(OPEN / f"{vendor}.md", text_of({**partitions(found), ALONE: alone(found)}))


@pytest.mark.parametrize("kept", sorted(GOLDEN.rglob("*.md")), ids=lambda path: path.stem)
def test_golden_digests_contain_no_rendering_artefacts(kept: Path) -> None:
    """No HTML, no Python `None`, no empty bullet and no empty brackets."""
    prose = re.sub(r"<@\w+>|<!-- .* -->", "", kept.read_text())
    made = re.compile(
        r"</?[a-z][^>]*>|&(?:amp|lt|gt|nbsp|quot|#\d+);|\bNone\b(?! of them)"
        r"|\(\)|^- *$|: *\)|^\*\*\*\*|_(?:at|ids?)\b(?! )",
        re.MULTILINE,
    )
    assert not made.findall(prose)


def test_the_golden_files_cover_every_digest_shape() -> None:
    text = "\n".join(path.read_text() for path in GOLDEN.rglob("*.md"))
    shapes = (SUPERSEDED, SAID_AGAIN, f"· {TO_YOU}\n", "  ```", "你好", "\n\n  > ", "[file] ")
    missing = [shape for shape in shapes if shape not in text]
    assert not missing


@shared_only
def test_every_text_of_the_open_payloads_is_in_its_digest() -> None:
    """Every line that is not superseded appears in the digest."""
    conversations: dict[str, list[Notification]] = {}
    for vendor in VENDORS:
        conversations |= partitions(shared(vendor))
    assert len(conversations) > 5
    for key, notifications in conversations.items():
        text = digest(notifications)
        assert text.startswith(f"## {len(notifications)} messages in one conversation"), key
        assert text.endswith(notifications[-1].body), key
        for one in notifications[:-1]:
            wanted = [one.lead] if one.lead else one.body.splitlines()
            missing = [line for line in wanted if line.strip() not in text]
            assert not missing, f"{key}: {missing}"
