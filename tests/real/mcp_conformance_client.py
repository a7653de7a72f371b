"""The client of the MCP conformance suite: an operator who runs a node for the scenario's server.

It writes what an operator would into the company file, logs in whenever crewlet asks for that, and
calls each tool.
"""

import asyncio
import json
import os
import sys
import tempfile
from pathlib import Path
from urllib.parse import urljoin

import httpx2

from actors.admin import Refused
from tests.agents.tools.servers import calling, company_text, running

URL = sys.argv[-1]
SCENARIO = os.environ["MCP_CONFORMANCE_SCENARIO"]
GIVEN = json.loads(os.environ.get("MCP_CONFORMANCE_CONTEXT", "{}"))
SERVER = {"handle": "dev", "server": "s"}
LOGINS = 3


def issuer():
    """An operator knows where their client is registered. The suite says it only here."""
    metadata = httpx2.get(urljoin(URL, "/.well-known/oauth-protected-resource/mcp")).json()
    return metadata["authorization_servers"][0]


def oauth_keys(folder):
    keys = {"grant": "client_credentials" if "client-credentials" in SCENARIO else "login"}
    if "client_id" in GIVEN:
        keys |= {"issuer": issuer(), "client_id": GIVEN["client_id"]}
        keys |= {"client_secret" if "client_secret" in GIVEN else "private_key": "${SECRET}"}
    if "idp_id_token" in GIVEN:
        (folder / "id-token").write_text(GIVEN["idp_id_token"])
        keys |= {"grant": "id_token", "id_token_file": str(folder / "id-token")}
        keys |= {
            "idp_token_url": GIVEN["idp_token_endpoint"],
            "idp_client_id": GIVEN["idp_client_id"],
        }
    if SCENARIO == "auth/basic-cimd":
        document = "https://conformance-test.local/client-metadata.json"  # only an id here
        keys |= {"issuer": issuer(), "client_metadata_url": document}
    return keys


async def with_logins(node, verb, **arguments):
    for logins in range(LOGINS + 1):
        try:
            rows = await node.ask(verb, handle="dev", **arguments)
        except Refused as error:
            rows = [{"level": "error", "problem": str(error)}]
        print(rows)
        if "needs a login" not in json.dumps(rows) or logins == LOGINS:
            break
        started = await node.one("tools.authorize", **SERVER, port=3000)
        async with httpx2.AsyncClient() as browser:
            callback = (await browser.get(started["url"])).headers["location"]
        await node.one("tools.login", **SERVER, callback=callback)
    return rows


async def main(keys):
    secret = GIVEN.get("client_secret") or GIVEN.get("private_key_pem", "")
    async with running(
        company_text({"s": keys}, ["dev"]), calling(), env={"SECRET": secret}
    ) as node:
        rows = await with_logins(node, "tools.ls")
        for tool in [row["tool"] for row in rows if "tool" in row]:
            arguments = {"a": 1, "b": 2} if "add" in tool else {}
            rows += await with_logins(
                node, "tools.call", tool=tool, arguments=arguments, answers=["yes"]
            )
    return any(row.get("failed") or row.get("level") == "error" for row in rows)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        keys = {"url": URL, "write": ["*"]}
        keys |= {"oauth": oauth_keys(Path(folder))} if SCENARIO.startswith("auth/") else {}
        sys.exit(asyncio.run(main(keys)))
