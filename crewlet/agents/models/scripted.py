"""A model that follows a script, for tests, the simulation and the demo. It uses no socket."""

import asyncio
import hashlib
import inspect
import json
import re
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Final

import httpx2
from msgspec import Struct, field

from crewlet.agents.models.reply import BYTES_PER_TOKEN, Json

URL: Final = "http://scripted.invalid/v1"
ENDED: Final = "The script has ended."

# The scripted models that replace real ones: by event loop, and by `base_url`.
_stand_ins: Final[dict[asyncio.AbstractEventLoop | None, ScriptedModel]] = {}
_served: Final[dict[str, ScriptedModel]] = {}


class Step(Struct, frozen=True):
    """A tool call of a scripted model: `Step("work_comment", {"key": "OPS-1", "text": "Hi"})`."""

    tool: str
    arguments: Json = field(default_factory=dict)


class ModelRequest(Struct, frozen=True):
    """What a scripted model is asked: `messages` as in chat completions, and the tools' names."""

    messages: list[Json]
    tools: list[str]

    @property
    def seat(self) -> str:
        """The handle of the seat that asks."""
        matched = re.search(r"(?m)^You are .* \(handle ([^)]+)\)", self.messages[0]["content"])
        return matched[1] if matched else ""

    @property
    def text(self) -> str:
        """All that the model reads, as one text."""
        return "\n".join(str(one.get("content") or "") for one in self.messages)

    @property
    def results(self) -> list[str]:
        """The results of the conversation's tool calls, oldest first."""
        return [one["content"] for one in self.messages if one["role"] == "tool"]


type Choice = str | Step | Callable[[ModelRequest], str | Step | Awaitable[str | Step]]


class ScriptedModel:
    """Answers each request with the next of `steps`.

    A text is a final answer, and a Step a tool call. A function gets the ModelRequest and returns
    one of these; as the last step, it answers all further requests. `requests` has the latest
    1,000. `errors` has what a function has raised, and each request beyond the script's end.
    A function plays an outage by raising ConnectionError. A token is counted for four bytes.
    """

    def __init__(self, *steps: Choice) -> None:
        for step in steps:
            if not (isinstance(step, str | Step) or callable(step)):
                raise TypeError(f"a step is a text, a Step or a function, not {step!r}")
        self.requests: list[ModelRequest] = []
        self.errors: list[Exception] = []
        self.transport = httpx2.MockTransport(self._respond)
        self._steps = list(steps)

    async def _respond(self, request: httpx2.Request) -> httpx2.Response:
        if request.method != "POST":
            return httpx2.Response(200, json={"data": []})
        body = json.loads(request.content)
        tools = [tool["function"]["name"] for tool in body.get("tools", ())]
        asked = ModelRequest(body["messages"], tools)
        self.requests = [*self.requests[-999:], asked]
        try:
            step = await self._next(asked)
        except ConnectionError:
            raise
        except Exception as error:
            self.errors.append(error)
            step = ENDED
        return httpx2.Response(200, json=_completion(step, body["model"], request.content))

    async def _next(self, asked: ModelRequest) -> str | Step:
        if not self._steps:
            raise AssertionError(f"the script has no step left for a request of {asked.seat}")
        step = self._steps[0]
        if len(self._steps) > 1 or not callable(step):
            del self._steps[0]
        found: object = step(asked) if callable(step) else step
        found = await found if inspect.isawaitable(found) else found
        if not isinstance(found, str | Step):
            raise TypeError(f"a script's function returns a text or a Step, not {found!r}")
        return found


def _completion(step: str | Step, model: str, sent: bytes) -> Json:
    message: Json = {"role": "assistant", "content": step}
    if isinstance(step, Step):
        function = {"name": step.tool, "arguments": json.dumps(step.arguments)}
        call_id = f"call_{hashlib.sha256(sent).hexdigest()[:12]}"
        calls = [{"id": call_id, "type": "function", "function": function}]
        message |= {"content": None, "tool_calls": calls}
    usage = {
        "prompt_tokens": len(sent) // BYTES_PER_TOKEN,
        "completion_tokens": len(json.dumps(message)) // BYTES_PER_TOKEN,
    }
    reason = "tool_calls" if isinstance(step, Step) else "stop"
    choice = {"index": 0, "message": message, "finish_reason": reason}
    return {"model": model, "choices": [choice], "usage": usage}


@contextmanager
def standing_in(model: ScriptedModel) -> Iterator[None]:
    """Have `model` answer for every model that is built on the running loop inside the block."""
    loop = asyncio.get_running_loop()
    if loop in _stand_ins:
        raise RuntimeError("a scripted company already runs on this event loop")
    _stand_ins[loop] = model
    try:
        yield
    finally:
        del _stand_ins[loop]


def serve_at(url: str, model: ScriptedModel) -> None:
    """Have `model` answer for each model of this process that has this `base_url`."""
    _served[url] = model


def stand_in(url: str = "") -> ScriptedModel | None:
    """Return the scripted model for the running loop or for this `base_url`, if there is one."""
    return _stand_ins.get(asyncio._get_running_loop()) or _served.get(url)
