"""A seat that is a GitHub App: its tokens are minted, renewed and hidden."""

import asyncio
from datetime import timedelta

import pytest
import structlog.testing

from actors.system import run_virtual
from crewlet.common import redaction
from crewlet.company import check_text, parse_company
from crewlet.errors import SeatBlocked
from crewlet.features.outbound import Poster

from .github_app import APP_ID, CLIENT_ID, INSTALLATION, AppVendors, pem
from .scene import Scene, github

COMPANY = f"""
name: Company T
answers: post
api_urls: {{github: "http://127.0.0.1/github"}}
github_apps:
  dev: {{id: {CLIENT_ID}, installation: {INSTALLATION}, key: "${{KEY}}", repositories: [app]}}
roles:
  - name: Dev
    contact: {{github_login: octo-dev}}
    tokens: {{github: "${{github_apps.dev}}"}}
"""


def with_app(test, company=COMPANY, key=pem, skew_s=0):
    async def main():
        scene = Scene(parse_company(company, env={"KEY": key()}))
        scene.vendors = AppVendors(lambda: scene.node.clock.now() + timedelta(seconds=skew_s))
        await scene.start()
        poster = scene.node.parts.features.get(Poster)
        scene.token = lambda: poster.reveal(scene.node.company.posting.token("dev", "github"))
        try:
            await test(scene)
        finally:
            await scene.node.stop()

    run_virtual(main)


def pass_time(scene, minutes):
    """Move the node's wall clock, which is much quicker than an hour of virtual time."""
    poster = scene.node.parts.features.get(Poster)
    clock, vendors, later = poster._apps._clock, scene.vendors.now, timedelta(minutes=minutes)
    poster._apps._clock = type("Later", (), {"now": lambda self: clock.now() + later})()
    scene.vendors.now = lambda: vendors() + later


@pytest.mark.certifies(377)
@pytest.mark.parametrize(
    ("id", "key", "skew_s"),
    [
        (CLIENT_ID, pem, 0),
        (APP_ID, lambda: pem().replace("\n", "\\n"), -50),
        (CLIENT_ID, pem, 400),
    ],
)
def test_an_app_posts_for_hours_and_its_secrets_stay_hidden(id, key, skew_s) -> None:
    async def test(scene) -> None:
        scene.work = lambda turn: asyncio.sleep(0, f"I saw {' '.join(scene.vendors.minted)}.")
        for minutes in (1, 61, 0):
            await scene.hear(github())
            pass_time(scene, minutes)
        assert scene.shown == ["I saw .", "I saw ***.", "I saw ***."]
        assert len(scene.vendors.minted) == 2
        secrets.extend([*scene.vendors.minted, *scene.vendors.jwts, key()])
        assert set(secrets) <= redaction.node_secrets()

    secrets = []
    with structlog.testing.capture_logs() as logs:
        with_app(test, COMPANY.replace(CLIENT_ID, str(id)), key, skew_s)
    assert not any(secret in str(logs) for secret in secrets)


@pytest.mark.certifies(377)
def test_callers_share_a_token_and_an_outage_does_not_end_a_valid_one() -> None:
    async def test(scene) -> None:
        (token,) = set(await asyncio.gather(*(scene.token() for _ in range(5))))
        scene.vendors.down = True
        pass_time(scene, 50)
        assert await scene.token() == token
        pass_time(scene, 6)
        with pytest.raises(SeatBlocked, match="503") as raised:
            await scene.token()
        assert not raised.value.fix
        scene.vendors.down = False
        assert await scene.token() != token

    with_app(test)


@pytest.mark.parametrize(
    ("company", "key", "skew_s", "told"),
    [
        (COMPANY, lambda: pem("other"), 0, "could not be decoded"),
        (COMPANY, lambda: pem()[:200], 0, "not a private RSA key"),
        (COMPANY, pem, -300, "Issued at"),
        (COMPANY.replace(f": {INSTALLATION}", ": 9"), pem, 0, "Not Found"),
        (COMPANY.replace("[app]", "[other]"), pem, 0, "not accessible"),
    ],
)
def test_a_refused_app_holds_the_seat_with_the_remedy(company, key, skew_s, told) -> None:
    async def test(scene) -> None:
        await scene.hear(github())
        why = str(await scene.ask("why", handle="dev"))
        assert told in why and "github_apps.dev" in why and pem()[40:80] not in why
        assert await scene.waiting() == 1

    with_app(test, company, key, skew_s)


@pytest.mark.parametrize(
    ("old", "new", "told"),
    [
        ("github_apps.dev", "github_apps.deb", "names nothing in `github_apps`"),
        ("name: Company T", 'name: "${github_apps.dev}"', "fits only into"),
        ("${KEY}", "${FILE}", "not its path"),
        ("[app]", "[octo/app]", "write `app`"),
    ],
)
def test_check_finds_a_wrong_app(old, new, told) -> None:
    env = {"KEY": "-----BEGIN PRIVATE KEY-----\n", "FILE": "/keys/app.pem"}
    (problem,) = check_text(COMPANY.replace(old, new), env=env)
    assert told in problem.message
