"""Three real nodes with people: Chromium signs in at a real provider, and assistants connect."""

import asyncio
import json
import os
import subprocess
import time
from contextlib import ExitStack, asynccontextmanager

import httpx2
import nats
import pytest
from playwright.async_api import async_playwright
from websockets.asyncio.client import connect

from tests.chaos.processes import until
from tests.chaos.state_logs.identity import IdentityFleet
from tests.real.parts import program
from tests.web.api.served import bearer, close_code
from tests.web.dashboard.browser import FLAGS, chromium_path

# The network namespace is this run's own, so these ports are free.
PORTS, ISSUER = (18501, 18502, 18503), "http://localhost:18599"
FIRST, PUBLIC, THIRD = URLS = [f"http://127.0.0.1:{port}" for port in PORTS]
PROXY_SECRET = "the-secret-of-the-test-proxy"
COMPANY = """\
name: Company X
iam: true
project: ENG
handler: {command: [cat]}
roles: [{name: Ada, kind: human, email: ada@example.com}, {name: Bob, kind: human}, {name: Dev}]
"""
USERS = {
    "ada": {"email": "ada@example.com", "email_verified": True},
    "unverified": {"email": "ada@example.com", "email_verified": False},
    "stranger": {"email": "stranger@example.com", "email_verified": True},
}


@asynccontextmanager
async def provider():
    """Yield the id and the secret of a client that the provider has registered."""
    command = [program("oidc-provider", "oidc-provider-mock"), "-p", "18599", "-r", "1", "-n", "1"]
    with ExitStack() as stack:
        process = stack.enter_context(subprocess.Popen(command, stderr=subprocess.DEVNULL))
        stack.callback(process.terminate)
        transport = httpx2.AsyncHTTPTransport(retries=8)
        async with httpx2.AsyncClient(base_url=ISSUER, transport=transport, timeout=60) as http:
            for sub, claims in USERS.items():
                (await http.put(f"/users/{sub}", json=claims)).raise_for_status()
            wanted = {"redirect_uris": [f"{PUBLIC}/auth/callback"]}
            client = (await http.post("/oauth2/clients", json=wanted)).json()
        yield client["client_id"], client["client_secret"]


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """The fleet, and the function that runs a coroutine on its event loop."""

    async def serve():
        async with provider() as (client_id, secret):
            keys = (
                f"url: '{PUBLIC}', proxy: {{header: X-Forwarded-Email, secret: '${{PROXY}}'}}, "
                f"oidc: {{issuer: '{ISSUER}', client_id: '{client_id}', "
                "client_secret: '${OIDC}'}"
            )
            more = {n: f"dashboard: {{port: {port}, {keys}}}\n" for n, port in enumerate(PORTS)}
            folder = tmp_path_factory.mktemp("f")
            async with IdentityFleet(folder, company=COMPANY, more=more) as fleet:
                for node in fleet.nodes:
                    node.environment = {"PROXY": PROXY_SECRET, "OIDC": secret}
                fleet.port = lambda node: PORTS[fleet.nodes.index(node)] * is_up(node)
                await fleet.boot()
                yield fleet

    async def step():
        return await anext(serving, None)

    with asyncio.Runner() as runner:
        serving = serve()
        yield runner.run(step()), runner.run
        runner.run(step())


def is_up(node):
    return b"\ndashboard " in node.log.read_bytes()


async def token(fleet, name, **args):
    return (await fleet.verb(fleet.nodes[0], "token.create", name=name, **args))[0]["token"]


async def iam(fleet, verb, **args):
    return await fleet.verb(fleet.nodes[0], "state.write", verb=f"iam.{verb}", args=args)


async def authorize(page, sub):
    """Log in on the provider's page, and return the node's answer to the callback."""
    await page.fill("input[name=sub]", sub)
    async with page.expect_response(lambda one: "/auth/callback" in one.url.split("?")[0]) as got:
        await page.get_by_role("button", name="Authorize").click()
    return await got.value


@pytest.mark.certifies(764)
def test_a_person_signs_in_with_the_callback_on_another_node(site):
    fleet, run = site

    async def refused(browser, sub, change=lambda url: url):
        page = await (await browser.new_context()).new_page()
        begun = await page.request.get(f"{FIRST}/auth/login", max_redirects=0)
        await page.goto(str(change(httpx2.URL(begun.headers["location"]))))
        status = (await authorize(page, sub)).status
        await page.get_by_role("heading", name="Not signed in").wait_for()
        assert (await page.request.get(f"{PUBLIC}/session")).status == 401
        return status, await page.inner_text("body")

    async def test(browser):
        assert (await refused(browser, "unverified"))[0] == 403
        assert "unknown_person" in (await refused(browser, "stranger"))[1]
        status, text = await refused(browser, "ada", lambda url: url.copy_set_param("nonce", "x"))
        assert (status, "nonce" in text) == (401, True)

        await fleet.verb(fleet.nodes[2], "state.write", verb="work.new", args={"title": "Sign it"})
        page = await (context := await browser.new_context()).new_page()
        await page.goto(f"{FIRST}/auth/login?to=%23/work/ENG-1")
        attempt = await context.cookies(FIRST)
        callback = await authorize(page, "ada")
        await page.get_by_role("heading", name="Sign it").wait_for()
        assert page.url == f"{PUBLIC}/#/work/ENG-1"
        take = """fetch("work/ENG-1", {method: "PATCH", body: '{"take": true}',
            headers: {"content-type": "application/json"}}).then((answer) => answer.status)"""
        assert await page.evaluate(take) == 200
        shown = {"verb": "work.show", "args": {"key": "ENG-1"}}
        assert (await fleet.verb(fleet.nodes[2], "state.read", **shown))[0]["assignee"] == "ada"

        await (copy := await browser.new_context()).add_cookies(attempt)
        assert (await copy.request.get(callback.url.replace(PUBLIC, THIRD))).status == 401
        await page.get_by_role("button", name="Log out", exact=True).click()
        await page.get_by_role("link", name="Sign in").click()
        await authorize(page, "ada")
        await page.get_by_role("heading", name="Sign it").wait_for()

    async def main():
        async with async_playwright() as playwright:
            await test(
                await playwright.chromium.launch(executable_path=chromium_path(), args=FLAGS)
            )
        async with httpx2.AsyncClient(headers={"x-forwarded-email": "ada@example.com"}) as http:
            assert (await http.get(f"{THIRD}/session")).status_code == 401
            proof = {"x-crewlet-proxy-secret": PROXY_SECRET}
            assert (await http.get(f"{THIRD}/session", headers=proof)).json()["seat"] == "ada"

    run(main())


@pytest.mark.certifies(173)
def test_the_inspector_and_claude_code_use_operator_mcp(site, tmp_path):
    fleet, run = site

    async def output(*command):
        env = {**os.environ, "HOME": str(tmp_path), "CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC": "1"}
        pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE}
        process = await asyncio.create_subprocess_exec(*command, env=env, cwd=tmp_path, **pipes)
        return (await process.communicate())[0].decode()

    def login(secret):
        return "--transport", "http", "--header", f"Authorization: Bearer {secret}"

    async def inspect(url, secret, *words):
        inspector = program("mcp-clients", "mcp-inspector"), "--cli", f"{url}/operator/mcp"
        return json.loads(await output(*inspector, *login(secret), "--method", *words))

    async def call(url, secret, tool, argument):
        words = "tools/call", "--tool-name", tool, "--tool-arg", argument
        return json.loads((await inspect(url, secret, *words))["content"][0]["text"])

    async def main():
        own, viewer = (
            await token(fleet, "a", role="operator", person="bob"),
            await token(fleet, "v"),
        )
        made = await call(FIRST, own, "work_create", "title=Over MCP")
        assert (await call(THIRD, viewer, "work_get", f"key={made['key']}"))["title"] == "Over MCP"
        tools = (await inspect(THIRD, viewer, "tools/list"))["tools"]
        assert {tool["annotations"]["readOnlyHint"] for tool in tools} == {True}
        events = await fleet.verb(fleet.nodes[2], "events", type="operator_acted", last=50)
        (acted,) = [one for one in events if '"mcp"' in json.dumps(one)]
        assert "a as bob: work_create over MCP, done" in json.dumps(acted)
        claude = program("claude"), "mcp"
        await output(*claude, "add", "crewlet", f"{PUBLIC}/operator/mcp", *login(own))
        assert "Connected" in await output(*claude, "list")

    run(main())


@pytest.mark.certifies(760, 761)
def test_a_disabled_person_ends_everywhere_and_a_lost_log_stops_only_people(site):
    fleet, run = site

    async def statuses(http, headers):
        return {(await http.get(f"{url}/seats", headers=headers)).status_code for url in URLS}

    async def test(http):
        ada, bob = [bearer(await token(fleet, one, person=one)) for one in ("ada", "bob")]
        (link,) = await fleet.verb(fleet.nodes[0], "dashboard", person="ada")
        login = await http.post(f"{FIRST}/session", json={"code": link["url"].partition("=")[2]})
        session = {"cookie": login.headers["set-cookie"].partition(";")[0]}
        http.cookies.clear()
        tabs = [await connect(f"ws{url[4:]}/ws/stream", additional_headers=ada) for url in URLS]
        assert await statuses(http, ada) == await statuses(http, session) == {200}
        await iam(fleet, "set", login="ada", disabled=True)
        began = time.monotonic()
        assert await asyncio.gather(*map(close_code, tabs)) == [1008] * 3
        assert await statuses(http, ada) == await statuses(http, session) == {401}
        print(f"her logins ended after {(took := time.monotonic() - began):.1f} s")
        assert took < 5

        connection = await nats.connect(fleet.servers[0].url)
        await connection.jetstream().delete_stream("CREWLET_IAM_LOG")
        await connection.close()
        async with asyncio.timeout(120):
            while (found := await statuses(http, bob)) != {503}:
                assert found <= {200, 503}
                await asyncio.sleep(0.5)
        assert await statuses(http, bearer(await token(fleet, "machine"))) == {200}
        await fleet.verb(fleet.nodes[1], "send", handle="dev", text="hello")
        await until(lambda: fleet.recorded.completed, 60, "the seat works")

    async def main():
        async with httpx2.AsyncClient(timeout=30) as http:
            await test(http)

    run(main())
