"""An embeddings endpoint that refuses what OpenAI's reference refuses, and knows a few synonyms."""

import asyncio
import json
import re
import zlib

import httpx2

from crewlet.agents.models.connections import Connections
from crewlet.features.knowledge.vectors import endpoint

SAME = {"undo": "rollback", "deployment": "release", "crash": "outage", "login": "signin"}


def search_key(url="http://127.0.0.1:1/v1", model="small", more=", price: 2"):
    embeddings = f"{{openai: {model}, base_url: '{url}'{more}}}"
    return f"search: {{embeddings: {embeddings}, min_similarity: 0.4}}\n"


def vector_of(text, size=256):
    numbers = [0.0] * size
    for word in re.findall(r"\w{4,}", text.lower()):
        numbers[zlib.crc32(SAME.get(word, word).encode()) % size] += 1.0
    return numbers


def answer(request, size=256):
    """Return the status and the body for a request's JSON."""
    texts = request["input"]
    known = {"model", "input", "encoding_format", "dimensions", "user"}
    fits = all(0 < len(text) <= 4 * 8192 and "POISON" not in text for text in texts)
    if not (request.keys() <= known and request["model"] and 0 < len(texts) <= 2048 and fits):
        return 400, {"error": {"message": "invalid input", "type": "invalid_request_error"}}
    data = [{"index": n, "embedding": vector_of(text, size)} for n, text in enumerate(texts)]
    return 200, {"data": data[::-1], "usage": {"prompt_tokens": len(" ".join(texts).split())}}


class Endpoint:
    """`texts` are those that it has embedded. `response` replaces every answer."""

    def __init__(self, monkeypatch):
        self.texts, self.size, self.delay_s, self.response = [], 256, 0.05, None
        transport = httpx2.MockTransport(self._respond)
        monkeypatch.setattr(endpoint, "Connections", lambda: Connections(transport))

    @property
    def windows(self):
        return [text for text in self.texts if "\n" in text]

    async def _respond(self, request):
        assert request.url.path == "/v1/embeddings"
        await asyncio.sleep(self.delay_s)
        asked = json.loads(request.content)
        status, body = self.response or answer(asked, self.size)
        self.texts += asked["input"] if status == 200 else []
        return httpx2.Response(status, stream=httpx2.ByteStream(json.dumps(body).encode()))
