"""Agents, tools, the tracker, the pages, the HTTP API and the keys of the files."""

from support import compare, poll
from support_agents import (
    api,
    call,
    documents,
    finish,
    node,
    note,
    note_file_keys,
    note_routes,
    query,
    run,
    seen,
    state,
    work,
)


def route(method, pattern, *values, body=None, headers=(), status=200):
    found, answer = api(method, pattern.format(*values), body, headers)
    assert found == status, (method, pattern, found, answer)
    return note(f"{method} {pattern} {status}", answer)


def tracker_routes():
    key = route("POST", "/work", body={"title": "By HTTP", "due": "2027-01-01"})["key"]
    route("PATCH", "/work/{}", key, body={"due": None}, headers={"If-Match": '"1"'})
    route("PATCH", "/work/{}", key, body={"title": "T"}, headers={"If-Match": '"1"'}, status=412)
    route("POST", "/work/{}/comments", key, body={"text": "Noted."})
    assert route("GET", "/work/{}", key)["due"] is None
    route("GET", "/work/{}/history", key)
    assert [item["key"] for item in route("GET", "/work?label=ops")["items"]] == ["ENG-2"]
    route("GET", "/work/load")
    route("GET", "/work/projects")
    route("DELETE", "/work/{}", key)
    route("GET", "/work/{}", key, status=404)


def page_routes():
    page = {"space": "eng", "title": "Policy", "body": "Refunds need a receipt."}
    id_ = route("POST", "/pages", body=page)["id"]
    route("PATCH", "/pages/{}", id_, body={"edits": [{"old": "a receipt", "new": "an invoice"}]})
    assert route("GET", "/pages/{}", "eng%2FPolicy")["body"] == "Refunds need an invoice."
    route("GET", "/pages/{}/revisions", id_)
    route("GET", "/pages/{}/diff?old=1&new=2", id_)
    route("GET", "/pages?space=eng")
    route("GET", "/pages/spaces")
    poll(lambda: query("page search", "invoice"))
    assert route("GET", "/pages/search?query=invoice")["hits"][0]["id"] == id_


def other_routes():
    poll(lambda: query("spend")["by_work_item"])  # the event store is written after the turn
    for path in ("/session", "/budgets", "/runs", "/spend", "/turns?seat=dev", "/seats/dev/why"):
        route("GET", path)
    route("POST", "/acts/seat.pause", body={"handle": "clerk"})
    route("POST", "/acts/seat.pause", body={"handle": "none"}, status=404)
    assert api("GET", "/seats", token="wrong")[0] == 401
    viewer = call("token", "create", "reader").strip()
    assert api("POST", "/acts/seat.resume", {"handle": "clerk"}, token=viewer)[0] == 403
    note_routes()


def tools():
    for tool in run("tools ls", "dev"):
        shown = run("tools show", "dev", tool["tool"])
        seen[f"arguments of {tool['tool']}"] = sorted(shown["parameters"].get("properties", ()))


with node():
    work()
    documents()
    state()
    tools()
    other_routes()
    finish()
    tracker_routes()
    page_routes()
    run("backup", "backup")
note_file_keys()
compare("agents", seen)
