"""Jobs, reminders and chats without a table: `uvicorn many_workers:app --workers 2`."""

import os
from collections.abc import AsyncIterator
from contextlib import suppress
from pathlib import Path
from typing import Annotated
from uuid import UUID

from fastapi import FastAPI, Header, HTTPException, Query, Request
from fastapi.responses import FileResponse, JSONResponse
from fastapi.sse import EventSourceResponse, ServerSentEvent

from crewlet import AsyncClient, TaskStatus
from crewlet.errors import CrewletError, PublishUnknown

client = AsyncClient(*os.environ.get("NODE_FOLDERS", "data").split())
app = FastAPI()

Text = Annotated[str, Query(min_length=1, max_length=4000)]
Seconds = Annotated[float, Query(gt=0, le=30 * 86400)]


@app.get("/")
async def page() -> FileResponse:
    return FileResponse(Path(__file__).with_name("desk.html"))


@app.put("/tasks/{id}")
async def task(id: str, text: Text) -> str:
    return await client.request("dev", text, id=id, outsider=True)


@app.put("/jobs/{id}", status_code=202)
async def start_job(id: UUID, text: Text) -> dict[str, str | None]:
    """The visitor's page makes a random id, which only that visitor knows."""
    name = f"job:{id}"
    await client.send("dev", text, id=name, conversation=name, expires_s=600, outsider=True)
    return await job(id)


@app.get("/jobs/{id}")
async def job(id: UUID) -> dict[str, str | None]:
    return shown(await client.status("dev", f"job:{id}"))


@app.get("/jobs/{id}/stream", response_class=EventSourceResponse)
async def job_stream(
    id: UUID, last_event_id: Annotated[str, Header()] = ""
) -> AsyncIterator[ServerSentEvent]:
    """After a time-out or an error the browser connects again, and goes on from its cursor."""
    with suppress(CrewletError):
        async for piece in client.stream("dev", f"job:{id}", after=last_event_id, timeout_s=60):
            data = {"text": piece.text, "outcome": piece.status and piece.status.outcome}
            yield ServerSentEvent(event=piece.kind, id=piece.cursor, data=data)


@app.delete("/jobs/{id}")
async def cancel_job(id: UUID) -> dict[str, str | None]:
    return shown(await client.cancel("dev", f"job:{id}"))


@app.put("/reminders/{id}", status_code=202)
async def set_reminder(id: UUID, text: Text, in_s: Seconds) -> dict[str, str | None]:
    await client.send("mailer", text, id=str(id), delay_s=in_s, outsider=True)
    return await reminder(id)


@app.get("/reminders/{id}")
async def reminder(id: UUID) -> dict[str, str | None]:
    return shown(await client.status("mailer", str(id)))


@app.delete("/reminders/{id}")
async def cancel_reminder(id: UUID) -> dict[str, str | None]:
    return shown(await client.cancel("mailer", str(id)))


@app.get("/support")
async def support_page() -> FileResponse:
    return FileResponse(Path(__file__).with_name("support.html"))


@app.put("/chats/{customer}/{id}", status_code=202)
async def write(customer: UUID, id: UUID, text: Text) -> None:
    name = f"customer:{customer}"
    await client.send("support", text, id=f"{name}:{id}", conversation=name, outsider=True)


@app.get("/chats/{customer}")
async def chat(customer: UUID, before: str = "") -> dict[str, object]:
    page = await client.history("support", f"customer:{customer}", before=before)
    messages = [{"text": x.text, "state": x.state, "answer": x.answer} for x in page.exchanges]
    return {"messages": messages, "before": page.before, "complete": page.complete}


@app.delete("/chats/{customer}")
async def delete_my_data(customer: UUID) -> dict[str, bool]:
    erasure = await client.erase("support", f"customer:{customer}")
    return {"done": erasure.state == "done"}


def shown(status: TaskStatus) -> dict[str, str | None]:
    """`reason` is left out, because it can hold the text of an exception."""
    if status.state == "unknown":
        raise HTTPException(404, "there is no such id")
    return {name: getattr(status, name) for name in ("state", "progress", "answer", "outcome")}


@app.exception_handler(TimeoutError)
@app.exception_handler(PublishUnknown)
async def unconfirmed(request: Request, error: Exception) -> JSONResponse:
    return JSONResponse({"detail": "no answer yet; repeat this request"}, 503)


@app.exception_handler(CrewletError)
async def failed(request: Request, error: CrewletError) -> JSONResponse:
    return JSONResponse({"detail": error.code}, 502)
