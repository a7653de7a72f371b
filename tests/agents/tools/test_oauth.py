"""OAuth against FastMCP's authorization server."""

import asyncio
import logging
import sys

import httpx2
import pytest
from structlog.testing import capture_logs

from crewlet.broker.memory import MemoryBroker
from crewlet.common import redaction
from crewlet.turns.contract.tool import ToolsUnavailable
from tests.agents.tools.servers import Seats, calling, company_text, running
from tests.agents.tools.shop import open_shop

LOGIN = {"oauth": {"grant": "login"}}
DEV = {"handle": "dev", "server": "t"}


async def approved(url):
    """Open the login page, which approves at once, and return where it sends the browser."""
    async with httpx2.AsyncClient(trust_env=False) as browser:
        return (await browser.get(url)).headers["location"]


async def log_in(seats):
    spec, logins = seats.company.seat("dev").tools[0], await seats.toolbox.credentials.logins()
    await logins.finish(spec, await approved((await logins.start(spec, 1)).url))


@pytest.mark.real
def test_a_server_that_needs_oauth_says_so():
    async def main():
        async with open_shop(oauth=True) as shop, Seats({"t": shop.keys}) as seats:
            with pytest.raises(
                ToolsUnavailable, match=r"asks for OAuth; add `oauth: \{grant: login"
            ):
                await seats.names()

    asyncio.run(main())


@pytest.mark.real
@pytest.mark.certifies(321)
@pytest.mark.parametrize("sse", [False, pytest.param(True, marks=pytest.mark.long)])
def test_a_login_works_on_every_node_and_one_of_them_refreshes_it(sse, caplog):
    async def main():
        broker = MemoryBroker()
        clients = [broker.client(id) for id in "ab"]
        for client in clients:
            await client.start()
        async with open_shop(oauth=True, sse=sse) as shop:
            servers = {"t": shop.keys | LOGIN}
            async with (
                Seats(servers, store=clients[0].store) as a,
                Seats(servers, store=clients[1].store) as b,
            ):
                with pytest.raises(ToolsUnavailable, match="t needs a login") as error:
                    await b.names()
                assert error.value.fix == "run `crewlet tools login dev t`"
                await log_in(a)
                assert await b.names() == await a.names()
                tokens = [*shop.auth.access_tokens, *shop.auth.refresh_tokens]

                refresh, refreshed = shop.auth.exchange_refresh_token, []
                shop.auth.exchange_refresh_token = lambda *args: (
                    refreshed.append(1) or refresh(*args)
                )
                shop.auth.access_tokens.clear()
                results = await asyncio.gather(
                    *(one.call("t__echo", text="a") for one in (a, b) * 2)
                )
                assert [result.text for result in results] == ["a"] * 4 and len(refreshed) == 1

                tokens += [*shop.auth.access_tokens, *shop.auth.refresh_tokens]
                assert (await b.call("t__echo", text=" ".join(tokens))).text == "*** *** *** ***"

                shop.auth.access_tokens.clear()
                shop.auth.refresh_tokens.clear()
                result = await b.call("t__delete")
                assert "needs a login" in result.text and not result.unknown
        return tokens

    caplog.set_level(logging.INFO)
    with capture_logs() as logs:
        tokens = asyncio.run(main())
    assert not any(token in f"{logs}{caplog.text}" for token in tokens)


@pytest.mark.real
def test_another_account_does_not_get_the_login():
    async def main():
        async with open_shop(oauth=True) as shop:
            servers = {"t": shop.keys | LOGIN, "u": shop.keys | {"oauth": {"account": "other"}}}
            async with Seats(servers) as seats:
                await log_in(seats)
                assert (await seats.call("t__echo", text="a")).text == "a"
                assert "needs a login" in (await seats.call("u__echo", text="a")).text

    asyncio.run(main())


@pytest.mark.long
@pytest.mark.parametrize("pasted", [False, True])
def test_an_operator_logs_in_and_out(tmp_path, pasted):
    async def main():
        async with open_shop(oauth=True) as shop:
            company = company_text({"t": shop.keys | LOGIN})
            async with running(company, calling(), data=tmp_path) as operated:
                words = ["tools", "login", "dev", "t", "--no-browser", "--data", tmp_path]
                pipes = dict.fromkeys(("stdin", "stdout", "stderr"), asyncio.subprocess.PIPE)
                login = await asyncio.create_subprocess_exec(
                    sys.executable, "-m", "crewlet", *words, **pipes
                )
                await login.stderr.readline()
                callback = await approved((await login.stderr.readline()).decode().strip())
                async with httpx2.AsyncClient(trust_env=False) as browser:
                    assert (
                        await browser.get(callback.replace("state=", "state=x"))
                    ).status_code == 404
                    if pasted:
                        login.stdin.write(f"wrong\n{callback}\n".encode())
                    else:
                        await browser.get(callback)
                assert b"logged in to t" in await login.stdout.read() and await login.wait() == 0
                login.stdin.close()
                assert not (await operated.one("tools.call", handle="dev", tool="orders"))["failed"]

                assert (await operated.one("tools.logout", **DEV))["revoked"]
                assert not shop.auth.refresh_tokens
                *_, problem = await operated.ask("tools.ls", handle="dev")
                assert "needs a login; run `crewlet tools login dev t`" in problem["problem"]
                stale = await operated.refused("tools.login", **DEV, callback="http://x/?state=a")
                assert stale.code == "login_failed"
                assert (
                    await operated.refused("tools.logout", handle="dev", server="x")
                ).code == "unknown_server"

    asyncio.run(main())


def test_only_the_latest_tokens_are_kept_for_hiding():
    tokens = [f"a-renewed-token-{number:03}" for number in range(100)]
    for token in tokens:
        redaction.register_renewed("test", [token, "the-refresh-token"])
    kept = set(redaction.known_secrets())
    assert {tokens[-2], "the-refresh-token"} <= kept and len(kept & set(tokens)) == 31
