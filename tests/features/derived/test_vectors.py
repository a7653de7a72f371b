"""Search by meaning on whole nodes with a scripted endpoint, in virtual time."""

import asyncio
from contextlib import AsyncExitStack

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from crewlet.company import check_text, parse_company
from crewlet.company.node_file import SearchSettings
from crewlet.company.sections import search as section
from crewlet.features.knowledge.vectors.chunks import CHUNK_CHARS, MAX_CHUNKS, chunks
from crewlet.features.knowledge.vectors.feature import SPEC
from tests.features.derived.endpoint import Endpoint, search_key
from tests.storage.statelog.served import USING, Fleet, on_fleet

HYBRID = USING + search_key()


@pytest.fixture
def model(monkeypatch):
    return Endpoint(monkeypatch)


def paragraphs(count):
    return "\n\n".join(f"Step {n} of the plan. " + f"word{n} " * (9 + n % 40) for n in range(count))


async def write(node, title, body="text", **more):
    answer = await node.http.post("/pages", json={"title": title, "body": body, **more})
    assert answer.is_success, answer.text
    await asyncio.sleep(0.1)  # below a token's rate
    return answer.json()["id"]


async def search(node, query, **more):
    answer = await node.read("/pages/search", query=query, **more)
    assert answer.is_success, answer.text
    return answer.json()


def hits(answer):
    return [(hit["page"].partition("/")[2], hit["matched"]) for hit in answer["hits"]]


def duty_holder(node):
    parts = node.node.parts
    return parts.lease_cache.holder("worker:vectors", parts.clock.monotonic())


async def alarms(node):
    return [f"{one['code']}: {one['text']}" for one in await node.ask("alarms")]


@pytest.mark.certifies(235, 671)
def test_pages_and_items_are_found_by_meaning_and_words_still_come_first(model):
    async def test(fleet):
        node = await fleet.start(company=HYBRID)
        body = f"{paragraphs(20)}\n\n# Last\n\n" + "rollback release " * 70
        await write(node, "Runbook", body)
        await write(node, "Both", "The zebra met a giraffe, with " + paragraphs(3))
        await write(node, "Code", "It fails with E4711 after " + paragraphs(3))
        for number in range(9):
            await write(node, f"Zoo {number}", f"zebra stripes{number}")
        await node.file_item("signin outage")
        await node.file_item("paint the office")
        await asyncio.sleep(10)
        found = await search(node, "undo deployment")
        assert hits(found) == [("Runbook", "meaning")]
        assert (found["ranking"], found["unembedded"], found["matched"]) == ("hybrid", 0, "some")
        (hit,) = found["hits"]
        assert hit["close"] and "rollback" in hit["snippet"] and hit["offset"] > 3000
        plain = await search(node, "undo deployment", ranking="words")
        assert (plain["ranking"], plain["hits"]) == ("words", [])
        assert not hits(await search(node, '"undo" deployment'))
        assert not hits(await search(node, "?!"))
        both = hits(await search(node, "zebra giraffe"))
        assert (len(both), both[0]) == (10, ("Both", "all"))
        assert hits(await search(node, "E4711"))[0] == ("Code", "all")
        items = (await node.read(text="login crash")).json()
        assert ([one["key"] for one in items["items"]], items["ranking"]) == (["ENG-1"], "hybrid")

    on_fleet(test)


@pytest.mark.certifies(3801)
def test_a_filter_finds_an_item_that_others_outrank_by_meaning(model, monkeypatch):
    monkeypatch.setattr("crewlet.storage.statelog.search.meaning.HITS_PER_RANKING", 1)

    async def test(fleet):
        node = await fleet.start(company=HYBRID)
        await node.file_item("signin outage")
        await node.file_item("signin outage again", labels=["bug"])
        await asyncio.sleep(10)
        found = (await node.read(text="login crash", label="bug")).json()
        assert [one["key"] for one in found["items"]] == ["ENG-2"]

    on_fleet(test)


@pytest.mark.certifies(671)
def test_three_nodes_embed_each_window_once_and_rank_alike(model):
    async def test(fleet):
        nodes = [await fleet.start(id, HYBRID) for id in ("n1", "n2", "n3")]
        body = paragraphs(100)
        id = await write(nodes[0], "Plan", body)
        for number in range(20):
            await write(nodes[number % 3], f"Note {number}", f"plan word{number} release")
        await asyncio.sleep(60)
        assert len(model.windows) == len(set(model.windows)) == 20 + len(chunks("Plan", body))
        model.texts.clear()
        edit = {
            "body": body.replace("Step 30", "Now " * 99),
        }
        assert (
            await nodes[1].http.patch(f"/pages/{id}", json=edit, headers={"If-Match": '"1"'})
        ).is_success
        await asyncio.sleep(10)
        assert 1 <= len(model.windows) <= 3
        first, *others = [(await search(node, "plan deployment"))["hits"] for node in nodes]
        assert len(first) == 10 and others == [first, first]
        model.texts.clear()
        holder = duty_holder(nodes[0])
        await next(node for node in nodes if node.node.node_id == holder).node.stop()
        await asyncio.sleep(60)
        await write(next(node for node in nodes if node.node.node_id != holder), "Later")
        await asyncio.sleep(10)
        assert model.windows == ["Later\ntext"]

    on_fleet(test)


@pytest.mark.certifies(671)
def test_trash_and_purge_remove_the_vectors_from_log_and_matrix(model):
    async def test(fleet):
        node = await fleet.start(company=HYBRID)
        ids = [await write(node, title, "rollback release") for title in "AB"]
        await asyncio.sleep(5)
        assert len(hits(await search(node, "undo deployment"))) == 2
        model.response = (503, {})  # removing needs no model
        await search(node, "anything")
        for id in ids:
            await node.http.patch(f"/pages/{id}", json={"trashed": True})
        await node.one("state.write", verb="page.purge", args={"page": ids[0]})
        await asyncio.sleep(5)
        stored = fleet.logs.get(SPEC.stream)
        assert [one.body for one in stored.entries] == [b"", b""]
        meaning = node.node.state_logs.replica("pages").indexer.meaning.func.__self__._index
        assert not meaning.table.matrices["pages"].records

    on_fleet(test)


@pytest.mark.certifies(672)
@pytest.mark.parametrize(
    ("fault", "words"),
    [
        ({"delay_s": 1.5}, "more than 1 s"),
        ({"response": (401, {"error": {"message": "bad key"}})}, "HTTP 401"),
        ({"response": (200, {"data": []})}, "0 vectors for 1"),
        ({"response": (200, "<html>")}, "has no vectors"),
        ({"size": 5000}, "at most 4096"),
    ],
)
def test_a_failing_model_leaves_words_and_raises_the_alarm_until_it_works(model, fault, words):
    async def test(fleet):
        node = await fleet.start(company=HYBRID)
        await write(node, "Runbook", "rollback release")
        await asyncio.sleep(5)
        before = {name: getattr(model, name) for name in fault}
        vars(model).update(fault)
        found = await search(node, "release")
        assert (found["ranking"], hits(found)) == ("words", [("Runbook", "all")])
        await asyncio.sleep(280)
        assert not await alarms(node)
        await asyncio.sleep(30)
        (alarm,) = await alarms(node)
        assert alarm.startswith("search_degraded") and words in alarm
        vars(model).update(before)
        await asyncio.sleep(65)
        assert not await alarms(node) and hits(await search(node, "undo deployment"))

    on_fleet(test)


@pytest.mark.real
@pytest.mark.certifies(672)
@pytest.mark.parametrize("lacks", ["model", "extra"])
def test_without_the_model_or_the_extra_a_node_searches_by_words(lacks, tmp_path, monkeypatch):
    company = f"{USING}search: {{embeddings: local}}\n"
    if lacks == "extra":
        monkeypatch.setattr(section, "find_spec", lambda name: None)
    else:
        pytest.importorskip("onnxruntime", reason="onnxruntime has no build for this Python")

    async def main():
        async with AsyncExitStack() as stack:
            node = await Fleet(stack).start(
                company=company, search=SearchSettings(model_dir=str(tmp_path))
            )
            await write(node, "Runbook", "rollback release")
            wanted = "has no onnx/model_quantized" if lacks == "model" else "onnxruntime"
            async with asyncio.timeout(60):
                while wanted not in (await node.ask("search.status"))[0]["problem"]:
                    await asyncio.sleep(0.05)
                while not (found := await search(node, "release"))["hits"]:
                    await asyncio.sleep(0.1)
            assert found["ranking"] == "words"

    asyncio.run(main())


@pytest.mark.certifies(672)
def test_an_endpoint_stops_at_the_budget_and_shows_in_usage(model):
    async def test(fleet):
        node = await fleet.start(company=HYBRID + "budget: {day: 0.004 USD}\n")
        for number in range(12):
            await write(node, f"Page {number}", f"w{number} " * 200)
            await asyncio.sleep(3)
        await asyncio.sleep(400)
        tokens = sum(len(text.split()) for text in model.texts)
        assert 3 < len(model.windows) < 12
        assert (await node.one("budget.ls"))["spent"] == tokens * 2 / 1e6 <= 0.004
        (row,) = (await node.read("/usage", by="purpose")).json()["rows"]
        assert (row["key"], row["tokens"]) == ("embeddings", tokens)
        assert any("budget of company is used up" in alarm for alarm in await alarms(node))
        assert (await node.ask("search.status"))[-1]["unembedded"] >= 12 - len(model.windows)

    on_fleet(test)


def test_a_refused_text_holds_up_no_other_and_a_full_log_costs_nothing_twice(model):
    async def test(fleet):
        node = await fleet.start(company=HYBRID)
        await asyncio.sleep(5)
        await node.node.broker.logs.set_capacity(SPEC.stream, 100)
        await write(node, "Odd", "POISON")
        await write(node, "Runbook", "rollback release")
        await asyncio.sleep(400)
        assert "is full" in (await alarms(node))[0]
        await node.ask("retention.set-capacity", log="vectors", size=2**30)
        await asyncio.sleep(65)
        found = await search(node, "undo deployment")
        assert (hits(found), found["unembedded"]) == ([("Runbook", "meaning")], 0)
        assert model.windows == ["Runbook\nrollback release"] and not await alarms(node)

    on_fleet(test)


def test_another_model_or_size_is_embedded_again_and_no_model_empties_the_log(model):
    async def test(fleet):
        node = await fleet.start(company=HYBRID)
        await write(node, "Runbook", "rollback release")
        await asyncio.sleep(5)
        model.size = 64
        assert (await search(node, "undo deployment"))["unembedded"] == 1
        await asyncio.sleep(5)
        await node.ask("apply", text=USING + search_key(model="large"))
        await asyncio.sleep(10)
        assert hits(await search(node, "undo deployment")) and len(model.windows) == 3
        await node.ask("apply", text=USING)
        await asyncio.sleep(700)
        assert (await search(node, "release"))["ranking"] == "words"
        assert not fleet.logs.get(SPEC.stream).entries
        assert not duty_holder(node)

    on_fleet(test)


@pytest.mark.parametrize(
    ("key", "words"),
    [
        ("{embeddings: locl}", "local"),
        ("{embeddings: [local]}", "is needed here"),
        ("{embeddings: {openai: m}}", "min_similarity"),
        ("{embeddings: {base_url: 'http://x'}, min_similarity: 0.4}", "openai"),
        ("{embeddings: {openai: m, base_url: x}, min_similarity: 0.4}", "base_url"),
        ("{embeddings: local, min_similarity: 35}", "1"),
    ],
)
def test_a_wrong_key_is_named(key, words):
    (problem,) = check_text(f"{USING}search: {key}\n")
    assert words in str(problem)


def test_the_key_of_an_endpoint_is_a_secret_of_the_company():
    text = USING + search_key(more=', key: "${KEY}"')
    assert "sk-123456789" in parse_company(text, env={"KEY": "sk-123456789"}).secrets()
    assert parse_company(f"{USING}search: {{embeddings: none}}").embeddings is None


@settings(max_examples=40)
@given(
    st.lists(
        st.tuples(
            st.sampled_from(["a", " ", "x. ", "\n", "\n\n", "# h", "\u3002"]), st.integers(1, 900)
        ),
        max_size=12,
    )
)
def test_windows_cover_the_text_in_order_and_are_bounded(runs):
    body = "".join(text * count for text, count in runs)
    found = chunks("T", body)
    parts = [one.text.removeprefix("T").strip() for one in found]
    assert "".join("".join(parts).split()) == "".join(body.split())
    assert all(
        body[one.offset :].lstrip().startswith(p) for one, p in zip(found, parts, strict=True)
    )
    assert max(map(len, parts)) <= 2 * CHUNK_CHARS


def test_a_huge_page_has_its_first_windows():
    assert len(chunks("T", "x" * 2**20)) == MAX_CHUNKS
