"""An erasure deletes a program's files by the id of their session."""

import asyncio
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from crewlet.agents.programs.folder_names import HOMES
from crewlet.features.coding.runners.erasure import CheckoutEraser
from crewlet.storage.event_store.scope import Part, Scope


@pytest.mark.real
@pytest.mark.parametrize(("id", "is_deleted"), [("sess_0123456789abcdef", True), ("1", False)])
def test_a_short_id_deletes_no_file_and_the_home_is_listed(id, is_deleted, tmp_path):
    home = tmp_path / HOMES / "dev" / "acp"
    home.mkdir(parents=True)
    (home / "own.json").write_text(f'{{"session": "{id}"}}')
    (home / "other.json").write_text('{"session": "2", "turns": 1}')
    host = SimpleNamespace(node_id="n1", workspaces=lambda: None)
    eraser = CheckoutEraser(host, tmp_path, lambda: asyncio.sleep(0))
    scope = Scope("dev", "chat:ada", datetime.now(UTC), [Part("session", "dev", id)])

    kept = asyncio.run(eraser.kept_here(scope))
    asyncio.run(eraser.erase_here(scope))

    assert (home / "other.json").exists()
    assert (home / "own.json").exists() != is_deleted
    assert [str(home) in one.what for one in kept] == ([] if is_deleted else [True])
