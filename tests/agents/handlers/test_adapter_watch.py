"""What an adapter sees of the `openai` package's requests. tests/real has the frameworks."""

from functools import partial

import httpx2
import pytest

from crewlet.adapters.endings import NoAnswer, check_answer
from crewlet.adapters.watch import Watch, install, watching
from tests.doubles import Answer, Vendor
from tests.doubles.endings import Ended

pytestmark = [pytest.mark.real, pytest.mark.quick]  # the package starts a process

HALF = Answer("Do not refund the order unless")


def streamed(step, watch, caller="agents.models.openai_chatcompletions"):
    """Return the text that code of the module `caller` gets, and the request's body."""
    import openai

    install()
    vendor = Vendor(step)

    def respond(request):
        response = vendor.respond(httpx2.Request("POST", str(request.url), content=request.content))
        return httpx2.Response(200, headers=dict(response.headers), content=response.read())

    http = httpx2.Client(transport=httpx2.MockTransport(respond))
    messages = [{"role": "user", "content": "Refund it?"}]
    with openai.OpenAI(base_url="http://m.test/v1", api_key="k", http_client=http) as client:
        create = partial(client.chat.completions.create, model="m", messages=messages, stream=True)
        with watching(watch):
            chunks = eval("list(create())", {"__name__": caller, "create": create})
    text = "".join(one.delta.content or "" for chunk in chunks for one in chunk.choices)
    return text, vendor.seen[0].body


@pytest.mark.certifies(3102)
@pytest.mark.parametrize(
    ("step", "named"),
    [
        (Ended(HALF, "abort", then="stop"), "'abort'"),
        (Ended(HALF, "stop", is_closed=True), "stream ended"),
    ],
)
def test_a_broken_stream_raises_only_during_a_run(step, named):
    with pytest.raises(NoAnswer, match=named):
        streamed(step, Watch())
    assert streamed(step, None)[0] == HALF.text


@pytest.mark.certifies(3103)
def test_a_run_asks_for_usage_and_learns_the_reason():
    watch = Watch()
    text, body = streamed(Ended(HALF, "length", then="length"), watch)
    assert (text, watch.reason) == (HALF.text, "length")
    assert body["stream_options"] == {"include_usage": True}
    assert "stream_options" not in streamed(Ended(HALF, None), None)[1]


def test_a_request_of_the_users_own_code_is_sent_and_answered_unchanged():
    watch = Watch()
    text, body = streamed(Ended(HALF, "abort"), watch, caller="my_tools")
    assert (text, watch.reason, "stream_options" in body) == (HALF.text, "", False)


@pytest.mark.certifies(3102)
@pytest.mark.parametrize(
    ("reason", "kind"), [("length", "mistake"), ("sensitive", "declined"), ("new", "broken")]
)
def test_only_the_calls_of_a_whole_answer_are_made(reason, kind):
    check_answer("tool_calls", has_calls=True)
    with pytest.raises(NoAnswer) as raised:
        check_answer(reason, has_calls=True)
    assert raised.value.kind == kind
