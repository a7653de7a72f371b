"""A stored revision opens with a value that a file can no longer have."""

from datetime import UTC, datetime

import pytest
from msgspec.structs import replace

from actors.system import SystemClock, run_virtual
from crewlet.broker import StreamSettings
from crewlet.broker.coordination.store import CONFIG
from crewlet.broker.memory import MemoryBroker
from crewlet.broker.upgrade import Upgrade
from crewlet.company import parse_company
from crewlet.node.revisions.revision import Revision, digest_of, encoded
from crewlet.node.revisions.store import Revisions, _key
from crewlet.node.revisions.upgrade import REPLACE_SANDBOX_AUTO

STORED = """\
name: Käse
mission: "Keep `sandbox: auto` in this text"
handler: {program: claude}
workspace: {repo: "git@git.example:app", sandbox: off}
roles:
  - name: Dev
    workspace:
      sandbox: &mode auto  # auto
units:
  - name: Web
    children:
      - name: Shop
        roles:
          - {name: QA, workspace: {"sandbox": 'auto'}}
          - {name: Ops, workspace: {sandbox: *mode}}
          - {name: Docs}
"""


@pytest.mark.certifies(2653)
@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
def test_a_revision_with_sandbox_auto_opens_under_the_default(line_end):
    text = STORED.replace("\n", line_end)
    at = datetime(2026, 1, 1, tzinfo=UTC)
    stored = Revision(number=1, company="Käse", digest="d", by="ada", at=at, source_text=text)

    async def migrated():
        broker = MemoryBroker().client("n")
        await broker.start()
        await broker.store.put(CONFIG, f"past.{_key(1)}", encoded(stored))
        await broker.store.put(CONFIG, f"past.{_key(2)}", b"damaged")
        await broker.store.put(CONFIG, "active", encoded(replace(stored, number=3)))
        await REPLACE_SANDBOX_AUTO.run(Upgrade(broker, SystemClock(), StreamSettings()))
        return await Revisions(broker.store).get(1), await Revisions(broker.store).get(3)

    revision, active = run_virtual(migrated)
    assert active == replace(revision, number=3)

    company = parse_company(revision.source_text)
    modes = {handle: spec.sandbox for handle, spec in company.workspaces.items()}
    assert modes == {"dev": "required", "qa": "required", "ops": "required", "docs": "off"}
    assert revision.source_text == text.replace("mode auto", "mode required").replace(
        "'auto'", "'required'"
    )
    assert revision.digest == digest_of(revision.source_text)
