"""The tokens and sessions in a data folder of release 0.2.0 keep their seats with `iam: true`."""

import httpx2
import pytest

from tests.released.checkout import RELEASE_WITH_AGENTS, checkout
from tests.upgrade.deployment import CURRENT, Deployment, role

ROLES = (
    role("dev")
    + "  - {name: Ada, kind: human}\n  - {name: designer, handle: kim, kind: human}\nproject: ENG\n"
)
SEATS = {"ada": "ada", "designer": "kim", "dev": "no_seat", "ci": "no_seat", "kim": "forbidden"}


@pytest.mark.long
@pytest.mark.certifies(763)
def test_each_token_acts_as_the_same_seat(tmp_path, cleanup):
    released = checkout(tmp_path / "code", RELEASE_WITH_AGENTS)
    company = Deployment(tmp_path / "c", ROLES, released, cleanup)

    def seats():
        base, found = company.cli("dashboard")["url"].partition("/#")[0], {}
        for name, secret in secrets.items():
            login = {"authorization": f"Bearer {secret}"}
            with httpx2.Client(base_url=base, headers=login, trust_env=False, timeout=30) as http:
                assert http.get("/seats").status_code == 200
                made = http.post("/work", json={"title": "x", "assignee": "me"}).json()
                found[name] = (
                    made.get("error") or http.get(f"/work/{made['key']}").json()["assignee"]
                )
        return found

    node = company.up()
    roles = {name: "viewer" if seat == "forbidden" else "operator" for name, seat in SEATS.items()}
    secrets = {n: company.cli("token", "create", n, "--role", r)["token"] for n, r in roles.items()}
    assert seats() == SEATS
    node.stop()
    company.code = CURRENT
    node = company.up()
    assert seats() == SEATS
    company.file.write_text(f"{company.file.read_text()}iam: true\n")
    company.cli("apply", str(company.file))
    assert seats() == SEATS
    node.kill()
    company.up()
    assert seats() == SEATS
    people = {
        row["name"]: row["person"] for row in company.cli("token", "ls") if row["kind"] == "token"
    }
    assert people == {"ada": "ada", "designer": "kim", "kim": "kim", "dev": "", "ci": ""}
