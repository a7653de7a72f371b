"""The first half of an answer reaches a reader while the model's socket holds back the second."""

import asyncio
import json

import httpx2
import pytest

from crewlet.broker.memory import MemoryBroker
from crewlet.framework.feature import Parts
from crewlet.testing.offline import node_of
from tests.agents.models.test_stops_on_the_wire import APIS, company_at
from tests.doubles import Answer
from tests.doubles.stalling import Stalling
from tests.node.streams.reader import Reader, drafts

pytestmark = [pytest.mark.real, pytest.mark.certifies(2858)]

TEXT = "Once upon a time, at night. " * 4 + "The end."


@pytest.fixture(autouse=True)
def _no_proxy(monkeypatch):
    monkeypatch.setenv("no_proxy", "*")


class Halting(Stalling):
    """Stalls after the event with the start of TEXT."""

    def respond(self, request):
        response = super().respond(request)
        events = response.read().split(b"\n\n")
        self.events = 1 + next((at for at, one in enumerate(events) if b"Once upon" in one), 0)
        return httpx2.Response(
            response.status_code, headers=response.headers, content=response.read()
        )


def run(vendor, api, story, stream=True):
    async def main():
        async with vendor.listening():
            company = company_at(vendor.url, api, stream)
            async with node_of(company, None, MemoryBroker().client("n1"), None, Parts()) as node:
                await node.send("dev", "Write a story", id="a")
                await story(Reader(node.stream("dev", "a")))

    asyncio.run(main())


@pytest.mark.parametrize("answer", [TEXT, Answer(calls=[("reply", {"text": TEXT})])], ids=type)
@pytest.mark.parametrize("api", [api for api in APIS if api != "any-llm"])
def test_each_api_streams_prose_and_the_text_of_a_reply(api, answer):
    vendor = Halting(answer, stalls=lambda asked: True)

    async def story(reader):
        async with asyncio.timeout(50):
            while not reader.pieces:
                await asyncio.sleep(0.01)
        is_whole = api == "gemini" and answer != TEXT  # it sends a call in one event
        assert reader.pieces[0].text.startswith("Once upon a time")
        assert ("The end" in reader.pieces[0].text) == is_whole
        vendor.go.set()
        assert (await reader.end()).text == TEXT
        assert all(map(TEXT.startswith, drafts(reader.pieces)))

    run(vendor, api, story)
    if api == "anthropic":  # else the real API holds the text back
        eager = [one for one in vendor.seen[0].body["tools"] if "eager_input" in json.dumps(one)]
        assert [(one["name"], one["eager_input_streaming"]) for one in eager] == [("reply", True)]


def test_an_answer_in_one_piece_gives_only_the_end():
    async def story(reader):
        end = await reader.end()
        assert (reader.pieces, end.text) == ([end], TEXT)

    run(Stalling(TEXT, stalls=lambda asked: False), "chat", story, stream=False)
