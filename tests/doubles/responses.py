"""OpenAI's Responses API, for a client that has nothing stored."""

import json

from tests.doubles import chat
from tests.doubles.chat import API, REPORTED
from tests.doubles.common import halves, require, subschemas, text_in

error = chat.error

KEYS = {"type", "id", "status", "role", "content", "phase"}


def _functions(tools):
    """Yield each function with its name, which in a namespace is `NAMESPACE/NAME`."""
    for outer in tools:
        for inner in outer.get("tools", [outer]):
            space = "" if inner is outer else f"{outer['name']}/"
            yield space + inner.get("name", ""), inner


def _items(body):
    given = body["input"]
    return [{"role": "user", "content": given}] if isinstance(given, str) else given


def read(asked):
    lists = [
        asked.body,
        *(one for one in _items(asked.body) if one.get("type") == "additional_tools"),
    ]
    asked.tools = [name for one in lists for name, _ in _functions(one.get("tools", ()))]
    asked.may_call = asked.body.get("tool_choice") != "none"
    asked.system = asked.body.get("instructions") or ""
    for item in _items(asked.body):
        if item.get("role") in ("system", "developer"):
            asked.system += text_in(item.get("content"))
        elif "role" in item:
            asked.said(item["role"], text_in(item["content"]))
        elif item["type"] == "function_call_output":
            asked.said("tool", text_in(item["output"]))
        elif item["type"] == "function_call":
            if not asked.messages or asked.messages[-1]["role"] != "assistant":
                asked.said("assistant", "")
            asked.messages[-1]["calls"].append(item["name"])


def check(asked, context_tokens):
    chat.check_model(asked)
    limit = asked.body.get("max_output_tokens", 16)
    require(limit >= 16, "Invalid 'max_output_tokens': below 16.", API, param="max_output_tokens")
    for n, (_, tool) in enumerate(_functions(asked.body.get("tools", ()))):
        if tool["type"] == "function":
            chat.check_function(tool, f"tools[{n}]")
            for one in subschemas(tool["parameters"]) if tool.get("strict") else ():
                closed = set(one.get("required", ())) == set(one.get("properties", ()))
                require(closed, "'required' must include every key", API, param=f"tools[{n}]")
    _check_items(_items(asked.body), asked.body.get("store", True))
    chat.check_context(asked, context_tokens, "input")


def _check_items(items, stored):
    open_calls, ids = [], [item["id"] for item in items if item.get("id")]
    require(len(set(ids)) == len(ids), "Duplicate item found with id.", REPORTED, param="input")
    for n, item in enumerate(items):
        kind, at = item.get("type", "message"), f"input[{n}]"
        if kind == "message" and "type" not in item:
            extra = set(item) - KEYS
            require(not extra, f"Unknown parameter: '{at}.{min(extra, default='')}'.", API)
        elif kind == "reasoning":
            _check_reasoning(item, items[n + 1 : n + 2], stored)
        elif kind == "function_call":
            require(len(item["call_id"]) <= 64, f"Invalid '{at}.call_id': too long.", API)
            open_calls.append(item["call_id"])
        elif kind == "function_call_output":
            stray = f"No tool call found for function call output with call_id {item['call_id']}."
            require(item["call_id"] in open_calls, stray, REPORTED, param="input")
            open_calls.remove(item["call_id"])
        if needed := item.get("id", "").partition("_after_")[2]:
            lone = f"Item '{item['id']}' was provided without its required 'reasoning' item."
            require(needed in ids, lone, REPORTED, param="input")
    lacking = f"No tool output found for function call {''.join(open_calls[:1])}."
    require(not open_calls, lacking, REPORTED, param="input")


def _check_reasoning(item, following, stored):
    id, content = item.get("id", ""), item.get("encrypted_content")
    gone = f"Item with id '{id}' not found. Items are not persisted when `store` is set to false."
    require(content or stored, gone, REPORTED, 404, param="input")
    intact = not id.startswith("rs_") or content in (None, f"sealed-{id}")
    changed = f"The encrypted content for item {id} could not be verified."
    require(intact, changed, REPORTED, code="invalid_encrypted_content")
    followed = following and following[0].get("role", "assistant") == "assistant"
    lone = f"Item '{id}' of type 'reasoning' was provided without its required following item."
    require(followed, lone, REPORTED, param="input")


def whole(asked, answer, id):
    output = [
        {"type": "reasoning", "id": f"rs_{id}_{n}", "summary": []} for n in range(answer.thoughts)
    ]
    if "reasoning.encrypted_content" in asked.body.get("include", ()):
        output = [item | {"encrypted_content": f"sealed-{item['id']}"} for item in output]
    after = f"_after_{output[-1]['id']}" if output else ""
    if answer.text:
        part = {"type": "output_text", "text": answer.text, "annotations": []}
        item = {"type": "message", "id": f"msg_{id}{after}", "role": "assistant", "content": [part]}
        phase = "commentary" if answer.calls else "final_answer"
        output.append(item | {"status": "completed", "phase": phase})
    for n, (path, arguments) in enumerate(answer.calls):
        space, _, name = path.rpartition("/")
        item = {"type": "function_call", "id": f"fc_{id}_{n}{after}", "call_id": f"call_{id}_{n}"}
        item |= {"name": name, "arguments": json.dumps(arguments)}
        output.append(item | ({"namespace": space} if space else {}))
    usage = {"input_tokens": answer.usage[0], "output_tokens": answer.usage[1]}
    return {
        "id": f"resp_{id}",
        "object": "response",
        "model": asked.model,
        "status": "incomplete" if answer.cut else "completed",
        "incomplete_details": {"reason": "max_output_tokens"} if answer.cut else None,
        "output": output,
        "usage": usage | {"total_tokens": sum(answer.usage)},
    }


def events(asked, response):
    started = response | {"status": "in_progress", "output": [], "usage": None}
    yield {"type": "response.created", "response": started}
    for index, item in enumerate(response["output"]):
        at = {"output_index": index}
        empty = {"content": []} if "content" in item else {}
        empty |= {"arguments": ""} if "arguments" in item else {}
        yield {"type": "response.output_item.added", **at, "item": item | empty}
        for part in halves(item.get("arguments", "")):
            kind = "response.function_call_arguments.delta"
            yield {"type": kind, **at, "item_id": item.get("id"), "delta": part}
        for part in halves(text_in(item.get("content"))):
            yield {"type": "response.output_text.delta", **at, "item_id": item["id"], "delta": part}
        yield {"type": "response.output_item.done", **at, "item": item}
    yield {"type": f"response.{response['status']}", "response": response}
