"""Workers call nodes of their machine: `uvicorn many_workers:app --workers 2`."""

import os

from fastapi import FastAPI, HTTPException

from crewlet import AsyncClient
from crewlet.errors import CrewletError, PublishUnknown

client = AsyncClient(*os.environ.get("NODE_FOLDERS", "data").split())
app = FastAPI()


@app.put("/tasks/{id}")
async def task(id: str, text: str) -> str:
    try:
        return await client.request("dev", text, id=id)
    except (TimeoutError, PublishUnknown):
        raise HTTPException(503, "no answer yet; repeat this request") from None
    except CrewletError as error:
        raise HTTPException(502, str(error)) from None
