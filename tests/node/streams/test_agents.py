"""An `agent` streams by itself: tool rounds, a spare model, colleagues, summaries, outsiders."""

import asyncio
import json

import httpx2
import pytest

from crewlet.agents.models.scripted import ModelRequest
from tests.doubles import Answer, Failure, Vendor
from tests.node.callers import office
from tests.node.streams.reader import Reader, drafts

COMPANY = """
name: Acme
project: ENG
models:
  m: {openai: m, base_url: "http://scripted.invalid/v1", context_tokens: 99000}
  spare: {openai: spare, base_url: "http://scripted.invalid/v1", context_tokens: 99000}
  plain: {openai: plain, base_url: "http://scripted.invalid/v1", tools: false}
roles:
  - {name: lead, memory: false, handler: {agent: {models: [m, spare]}}}
  - {name: dev, memory: false, handler: {agent: {models: [m]}}}
  - {name: plain, memory: false, handler: {agent: {models: [plain]}}}
"""


class Cut(str):
    """An answer whose connection breaks before its end."""


class Office(office.Office):
    """Each event of an answer takes a second."""

    def __init__(self, company=COMPANY, **scripts):
        super().__init__(company, **scripts)

    async def _respond(self, request):
        if request.method != "POST":
            return await super()._respond(request)
        asked = ModelRequest(json.loads(request.content)["messages"], [])
        self.requests.append(asked)
        step = await self.choose(asked)
        response = Vendor(step).respond(request)
        if isinstance(step, Failure):
            return response
        events = response.read().split(b"\n\n")

        async def drip():
            for event in events[:3] if isinstance(step, Cut) else events:
                await asyncio.sleep(1)
                yield event + b"\n\n"
            await asyncio.sleep(1)

        return httpx2.Response(200, content=drip())

    async def other_node(self, seat):
        await self.start()
        await asyncio.sleep(60)
        owner = self.node.fleet.owner_of(seat)
        return next(node for node in self.nodes if node.node_id != owner)

    def read(self, where, seat="lead", **options):
        async def story():
            node = self.node if where == "near" else await self.other_node(seat)
            await node.send(seat, "Price?", id="a", **options)
            reader = Reader(node.stream(seat, "a"))
            end = await reader.end()
            return drafts(reader.pieces), end.text

        return self.play(story)


def calls(text, name, /, **arguments):
    return Answer(text, [(name, arguments)])


def reply(text):
    return calls("", "reply", text=text)


@pytest.fixture(params=["near", "far"])
def where(request):
    return request.param


@pytest.mark.certifies(2851)
def test_each_round_replaces_the_words_of_the_one_before(where):
    script = [calls("Let me look.", "work_list"), calls("", "work_list"), reply('It is "7".\n🙂')]
    assert Office(lead=script).read(where) == (["Let me look.", 'It is "7".\n🙂'], 'It is "7".\n🙂')


@pytest.mark.certifies(2851)
def test_a_spare_model_replaces_the_words_of_the_first(where):
    found = Office(lead=[Cut("From the first."), "From the spare."]).read(where)
    assert found == (["From the first.", "From the spare."], "From the spare.")


@pytest.mark.certifies(2854)
def test_a_colleagues_words_never_show_and_the_askers_next_turn_does(where):
    lead = [calls("I will ask.", "a2a_ask", handle="dev", brief="Price?"), reply("Seven.")]
    found = Office(lead=lead, dev=[reply("Between us: 7.")]).read(where)
    assert found == (["I will ask.", "Seven."], "Seven.")


@pytest.mark.certifies(2854)
def test_the_probe_after_a_refusal_does_not_show():
    script = [Failure(400, "unheard of"), "OK.", "From the spare."]
    assert Office(lead=script).read("near") == (["From the spare."], "From the spare.")


@pytest.mark.certifies(2854)
def test_a_sub_agents_words_never_show():
    company = COMPANY.replace("[m, spare]}", "[m], subagents: 2}")
    delegate = calls("", "delegate", tasks=["Count."])
    team = Office(company, lead=[delegate, "Between us: 7.", reply("Seven.")])
    assert team.read("near") == (["Seven."], "Seven.")
    assert "Between us: 7." in team.requests[-1].text


@pytest.mark.certifies(2854)
def test_a_summarys_words_never_show():
    class Talking(Office):
        async def choose(self, asked):
            is_summary = (
                "summar" in asked.messages[-1]["content"].lower() + asked.text[:200].lower()
            )
            self.summaries += is_summary
            return "A private summary." if is_summary else reply("Noted.")

    team = Talking(COMPANY.replace("99000", "9000"))
    team.summaries = 0

    async def story():
        for number in range(8):
            await team.node.send("lead", f"{number} " * 2000, id=str(number), conversation="c")
            reader = Reader(team.node.stream("lead", str(number)))
            await reader.end()
            assert drafts(reader.pieces) == ["Noted."]

    team.play(story)
    assert team.summaries


@pytest.mark.certifies(2857)
def test_an_outsider_sees_only_a_reply_or_an_answer_without_tools(where):
    ask = calls("She may lie.", "a2a_ask", handle="dev", brief="Price?")
    team = Office(lead=[ask, calls("Still unsure.", "reply", text="Seven.")], dev=[reply("7")])
    assert team.read(where, outsider=True) == (["Seven."], "Seven.")
    assert Office(lead=["Seven."]).read(where, outsider=True) == ([], "Seven.")
    assert Office(plain=["Seven."]).read(where, "plain", outsider=True) == (["Seven."], "Seven.")


@pytest.mark.certifies(2851)
def test_the_tasks_of_one_turn_read_one_draft(where):
    team = Office(lead=[reply("Both.")])

    async def story():
        node = team.node if where == "near" else await team.other_node("lead")
        await team.verb("seat.pause", handle="lead")
        await asyncio.sleep(5)
        for id in "ab":
            await node.send("lead", id, id=id, conversation="c")
        readers = [Reader(node.stream("lead", id)) for id in "ab"]
        await team.verb("seat.resume", handle="lead")
        for reader in readers:
            assert ((await reader.end()).text, drafts(reader.pieces)) == ("Both.", ["Both."])

    team.play(story)


@pytest.mark.certifies(2851)
def test_after_a_crash_the_next_owners_first_word_replaces_the_draft():
    team = Office(lead=["Before the fall.", "After it."])

    async def story():
        node = await team.other_node("lead")
        await node.send("lead", "Price?", id="a")
        reader = Reader(node.stream("lead", "a"))
        await reader.shows("Before t")
        team.kill(next(other for other in team.nodes if other is not node))
        assert (await reader.end()).text == "After it."
        assert drafts(reader.pieces) == ["Before t", "After it."]

    team.play(story)
