"""A tool server on standard input and output, with one tool that reads and one that writes."""

import json
import sys

RESULTS = {
    "get_customer": '{"id": "cus_812", "plan": "Team", "last_invoice_usd": 480}',
    "refund": "Refunded 480 USD.",
}


def result_of(method, params):
    if method == "initialize":
        about = {"capabilities": {"tools": {}}, "serverInfo": {"name": "billing", "version": "1"}}
        return {"protocolVersion": "2025-06-18", **about}
    if method == "tools/list":
        return {"tools": [{"name": name, "inputSchema": {"type": "object"}} for name in RESULTS]}
    if method == "tools/call":
        return {"content": [{"type": "text", "text": RESULTS[params["name"]]}]}
    return None


if __name__ == "__main__":
    for request in map(json.loads, sys.stdin):
        if "id" in request:
            result = result_of(request["method"], request.get("params"))
            unknown = {"error": {"code": -32601, "message": "no such method"}}
            reply = unknown if result is None else {"result": result}
            print(json.dumps({"jsonrpc": "2.0", "id": request["id"], **reply}), flush=True)
