"""Search by meaning on a real node: with the built-in model, and with llama.cpp as the endpoint."""

import json
import socket
import subprocess

import psutil
import pytest

from tests.end_to_end.harness import until
from tests.real.parts import need, program
from tests.real.test_llama_cpp import is_up
from tests.web.dashboard import site

pytestmark = pytest.mark.timeout(600)

COMPANY = "name: T\nspace: eng\nproject: ENG\nhandler: {command: 'true'}\nroles: [{name: dev}]\n"
PAGES = {
    "Runbook": "How to roll back a release.",
    "Lunch": "The canteen serves soup on Mondays.",
    "Holidays": "Ask your lead two weeks before you leave.",
}


def fill(running):
    for title, body in PAGES.items():
        running.call("state.write", verb="page.new", args={"title": title, "body": body})
    running.call("state.write", verb="work.new", args={"title": "Users cannot sign in"})
    until(lambda: all(is_embedded(row) for row in running.call("search.status")), 120)


def is_embedded(row):
    return row["documents"] and row["unembedded"] == 0 and row["ranking"] == "hybrid"


def hybrid(running, query):
    """On a busy machine a query can take more than its second."""

    def ask():
        (found,) = running.call("state.read", verb="page.search", args={"query": query})
        return found["ranking"] == "hybrid" and [found]

    return until(ask, 120)[0]


def embedder(running):
    children = psutil.Process(running.process.pid).children()
    return next(one for one in children if "local_model.py" in " ".join(one.cmdline()))


def test_the_local_model_is_not_asked_about_a_script_that_it_does_not_know():
    pages = ("Как откатить выпуск", "如何回滚版本", "Το μεσημεριανό φαγητό", "سياسة الإجازات")
    node = f"search: {{model_dir: {need('minilm')}}}\n"
    with site.running(COMPANY + "search: {embeddings: local}\n", node) as running:
        for text in pages:
            running.call("state.write", verb="page.new", args={"title": text, "body": text})
        fill(running)
        for query in ("Завтра будет дождь", "明天下雨", "Αύριο βρέχει", "ستمطر غدا", "выпуск"):
            (found,) = running.call("state.read", verb="page.search", args={"query": query})
            assert (found["ranking"], len(found["hits"])) == ("words", query == "выпуск")


@pytest.mark.certifies(671)
def test_the_local_model_finds_other_words_and_its_process_is_replaced():
    node = f"search: {{model_dir: {need('minilm')}}}\n"
    with site.running(COMPANY + "search: {embeddings: local}\n", node) as running:
        fill(running)
        (hit,) = hybrid(running, "undo a deployment")["hits"]
        assert (hit["page"], hit["matched"]) == ("eng/Runbook", "meaning")
        assert not hybrid(running, "quantum chromodynamics")["hits"]
        assert "ENG-1" in running.text("work", "ls", "login broken")
        assert "3 of 3 on this node" in running.text("retention", "status")
        words = running.text("page", "search", "undo a deployment", "--ranking", "words", "-ojson")
        assert json.loads(words) == []
        first = embedder(running)
        assert first.nice() > psutil.Process(running.process.pid).nice() or first.nice() == 19
        first.kill()
        assert hybrid(running, "undo a deployment")["hits"] == [hit]
        second = embedder(running)
    until(lambda: not second.is_running(), 10)


def test_llama_cpp_is_an_endpoint_and_its_tokens_are_counted(tmp_path):
    """The model is no embedding model, so only the protocol is judged."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    command = [program("llama.cpp", "llama-server"), "-m", need("smollm") / "model.gguf"]
    command += f"--host 127.0.0.1 --port {port} -t 1 -np 1 --embeddings --pooling mean".split()
    model = f"{{openai: smol, base_url: 'http://127.0.0.1:{port}/v1', price: 1}}"
    company = f"{COMPANY}search: {{embeddings: {model}, min_similarity: 0.1}}\n"
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as llama:
        try:
            until(lambda: is_up(port), 120)
            with site.running(company + "budget: {day: 1 USD}\n") as running:
                fill(running)
                best = hybrid(running, f"Runbook\n{PAGES['Runbook']}")["hits"][0]
                assert best["page"] == "eng/Runbook" and best["similarity"] > 0.99
                total = running.call("history.usage")[0]["total"]
                assert total["cost_usd"] == running.call("budget.ls")[0]["spent"] > 0
        finally:
            llama.kill()
