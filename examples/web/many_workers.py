"""Workers call nodes of their machine: `uvicorn many_workers:app --workers 2`."""

import asyncio
import os
from itertools import cycle, islice

from fastapi import FastAPI, HTTPException

from actors.admin import AdminClient, CallFailed, NoAnswer, NotRunning

nodes = [AdminClient(data) for data in os.environ.get("NODE_FOLDERS", ".crewlet").split()]
app = FastAPI()


@app.put("/tasks/{id}")
async def task(id: str, text: str) -> str:
    for node in islice(cycle(nodes), 20):
        try:
            (sent,) = await node.acall("send", {"handle": "dev", "text": text, "id": id})
            rows = await node.acall("answer", {"event_id": sent["event_id"], "timeout_s": 20})
        except (NotRunning, NoAnswer, CallFailed) as error:
            if isinstance(error, CallFailed) and error.failure.exit != 1:  # refused
                raise HTTPException(502, str(error)) from None
            await asyncio.sleep(0.2)
            continue  # the outcome is unknown, and the id makes a repeat safe
        match rows:
            case [*_, {"outcome": "ack", "answer": answer}]:
                return answer or ""
            case [*_, {"outcome": "abandon" | "stopped" | "dead_letter", "reason": reason}]:
                raise HTTPException(502, reason)
    raise HTTPException(503, "no answer yet; repeat this request")
