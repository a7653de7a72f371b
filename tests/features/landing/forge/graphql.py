"""The part of GitHub's GraphQL API that the node uses, after `@octokit/graphql-schema` 16.0.0.

It knows each operation by its text, so a changed one must be compared with the schema again. As on
GitHub, a refusal has the status 200 and `errors`.
"""

from functools import partial

import httpx2

OF_NUMBER = (
    "query($owner: String!, $name: String!, $number: Int!) "
    "{ repository(owner: $owner, name: $name) { %s(number: $number) { %s } } }"
)


class Refused(Exception):
    pass


def answer(server, by, body):
    try:
        if (operation := OPERATIONS.get(body["query"])) is None:
            raise Refused("", "The double does not know this operation")
        return httpx2.Response(200, json={"data": operation(server, by, **body["variables"])})
    except Refused as refused:
        kind, message = refused.args
        return httpx2.Response(200, json={"errors": [{"type": kind, "message": message}]})


def need(server, permission):
    if permission in server.lacks:
        raise Refused("FORBIDDEN", "Resource not accessible by personal access token")


def last_edit(server, by, owner, name, number):
    need(server, "Issues")
    if (owner, name) != ("acme", "app") or number not in server.issues.keys() - server.pulls.keys():
        raise Refused("NOT_FOUND", f"Could not resolve to an Issue with the number of {number}.")
    return {"repository": {"issue": {"lastEditedAt": server.edited.get(number)}}}


def content_edits(server, by, owner, name, number, of="pullRequest"):
    """After its first edit, a text's history also has its original. An app has no `[bot]` here."""
    need(server, "Issues" if of == "issue" else "Pull requests")
    return {"repository": {of: _edits(server, number)}}


def post_edits(server, by, id):
    return {"node": _edits(server, id)}


def _edits(server, of):
    nodes = []
    for login, at in server.edits.get(of, ()):
        kind = "Bot" if login.endswith("[bot]") else "User"
        editor = {"__typename": kind, "login": login.removesuffix("[bot]")}
        nodes.append({"editedAt": at, "editor": editor})
    return {"userContentEdits": {"totalCount": len(nodes), "nodes": nodes[:100]}}


def place_in_queue(server, by, owner, name, number):
    need(server, "Pull requests")
    if (owner, name) != ("acme", "app") or number not in server.pulls:
        raise Refused("NOT_FOUND", f"Could not resolve to a PullRequest with the number {number}.")
    state = "MERGED" if server.pulls[number]["merge"] else server.issues[number]["state"].upper()
    found = {"id": f"PR_{number}", "state": state, "isInMergeQueue": number in dict(server.queue)}
    return {"repository": {"pullRequest": found}}


def dequeue(server, by, id):
    """`id` is that of the pull request, and neither its number nor that of its entry."""
    need(server, "Contents")
    if (number := {f"PR_{one}": one for one in server.pulls}.get(id)) is None:
        raise Refused("NOT_FOUND", f"Could not resolve to a node with the global id of '{id}'")
    if number not in dict(server.queue):
        raise Refused("UNPROCESSABLE", "The pull request is not in the merge queue")
    server.dequeue(number)
    return {"dequeuePullRequest": {"clientMutationId": None}}


EDITS = "userContentEdits(first: 100) { totalCount nodes { editedAt editor { __typename login } } }"

OPERATIONS = {
    OF_NUMBER % ("pullRequest", EDITS): content_edits,
    OF_NUMBER % ("issue", EDITS): partial(content_edits, of="issue"),
    "query($id: ID!) { node(id: $id) { ... on Comment { " + EDITS + " } } }": post_edits,
    OF_NUMBER % ("issue", "lastEditedAt"): last_edit,
    OF_NUMBER % ("pullRequest", "id state isInMergeQueue"): place_in_queue,
    "mutation($id: ID!) { dequeuePullRequest(input: {id: $id}) { clientMutationId } }": dequeue,
}
