"""Which homes of programs are deleted."""

import os
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import msgspec

from crewlet.agents.programs.folder_names import folder_name
from crewlet.agents.programs.home import clear_home
from crewlet.agents.workspaces.checkout import Origin
from crewlet.agents.workspaces.service import Record
from crewlet.features.coding.runners.homes import delete_unused_homes

NOW = datetime(2026, 6, 2, tzinfo=UTC)


def test_a_home_lasts_as_long_as_its_checkout_or_else_its_conversation(tmp_path):
    def home(scope, days, folder=""):
        place = tmp_path / "programs" / folder_name("dev", scope)
        (place / "claude" / folder).mkdir(parents=True)
        clear_home(place / "claude")
        then = (NOW - timedelta(days=days)).timestamp()
        os.utime(place / "claude.aside/.done", (then, then))
        os.utime(place, (0, 0))
        return place

    origin = Origin(url="/repo", branch="kept", name="Dev", email="dev@example.com")
    record = Record(seat="dev", conversation="c", origin=origin, used=NOW, keep_days=1)
    (checkouts := tmp_path / "workspaces/seats/dev").mkdir(parents=True)
    (checkouts / "kept.json").write_bytes(msgspec.json.encode(record))
    kept = {home("", 29), home("kept", 99), home("just-made", 0), home("chat:new", 29, "work")}
    home("deleted", 1)
    home("chat:old", 31, "work")
    delete_unused_homes(tmp_path, SimpleNamespace(now=lambda: NOW))
    assert set(tmp_path.glob("programs/*")) == kept
