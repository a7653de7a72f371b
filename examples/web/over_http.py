"""Plain code calls the API of any node: `gunicorn over_http:app --workers 2 --threads 8`."""

import os

from flask import Flask, Response, abort, jsonify, request

from crewlet import Client
from crewlet.errors import CrewletError, PublishUnknown

urls = os.environ.get("NODE_URLS", "http://127.0.0.1:18400").split()
client = Client(*urls, token=os.environ["NODE_TOKEN"])
app = Flask(__name__)


@app.put("/tasks/<id>")
def task(id: str) -> Response:
    try:
        return jsonify(client.request("dev", request.args["text"], id=id, outsider=True))
    except TimeoutError, PublishUnknown:
        abort(503, "no answer yet; repeat this request")
    except CrewletError as error:
        abort(502, str(error))
