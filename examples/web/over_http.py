"""Plain code calls the API of any node: `gunicorn over_http:app --workers 2 --threads 8`."""

import os
import random
import time

import httpx
from flask import Flask, Response, abort, jsonify, request

login = {"Authorization": f"Bearer {os.environ['NODE_TOKEN']}"}
urls = os.environ.get("NODE_URLS", "http://127.0.0.1:18400").split()
nodes = [httpx.Client(base_url=url, headers=login, timeout=35) for url in urls]
app = Flask(__name__)


@app.put("/tasks/<id>")
def task(id: str) -> Response:
    body = {"handle": "dev", "text": request.args["text"], "id": id}
    for node in random.SystemRandom().choices(nodes, k=20):
        try:
            (sent,) = node.post("/acts/send", json=body).raise_for_status().json()["rows"]
            reply = node.get(f"/answers/{sent['event_id']}?timeout_s=20").raise_for_status()
        except httpx.HTTPError as error:
            if isinstance(error, httpx.HTTPStatusError) and error.response.status_code < 429:
                abort(502, error.response.text)
            time.sleep(0.2)
            continue  # the outcome is unknown, and the id makes a repeat safe
        match reply.json()["rows"]:
            case [*_, {"outcome": "ack", "answer": answer}]:
                return jsonify(answer or "")
            case [*_, {"outcome": "abandon" | "stopped" | "dead_letter", "reason": reason}]:
                abort(502, reason)
    return abort(503, "no answer yet; repeat this request")
