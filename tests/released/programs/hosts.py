"""A host: a plain handler, a pickled client, and lines of the shell."""

import asyncio
import json
import pickle
import subprocess
import sys
import threading

from crewlet import Client, Node
from crewlet.company import parse_company

LINES = {
    "send jose 'Refund #7' --wait  # a comment": "REFUND #7",
    'send jose "it\'s $HOME; a|b" --wait': "IT'S $HOME; A|B",
    r"send jose a\ b --wait": "A B",
    "send jose $5 --wait": "$5",
    "send jose ready? --wait": "READY?",
    "send jose '~/notes' --wait": "~/NOTES",
}
local = threading.local()


async def shout(text):
    return text.upper()


def handle(turn):
    assert not vars(local), "each turn has a new thread"
    local.text = turn.text
    return asyncio.run(shout(turn.text))


def call():
    client = pickle.loads(pickle.dumps(Client("data")))
    assert client.request("jose", "hello", timeout_s=60) == "HELLO"
    shell = [sys.executable, "-m", "crewlet", "shell", "--data", "data", "-o", "jsonl"]
    printed = subprocess.check_output(shell, input="\n".join(LINES), text=True)
    rows = map(json.loads, printed.splitlines())
    assert [row["answer"] for row in rows if "answer" in row] == list(LINES.values()), printed


async def main():
    company = parse_company("{name: Acme, roles: [{name: José}]}")
    async with Node(company, turn=handle, data="data", web=False):
        await asyncio.to_thread(call)


asyncio.run(main())
