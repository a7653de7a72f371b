"""A reader that shows a stream as a page would."""

import asyncio


def shown(pieces):
    """The text on the page after each piece of the draft."""
    texts = [""]
    for piece in pieces:
        if piece.kind != "end":
            texts.append(piece.text if piece.kind == "replace" else texts[-1] + piece.text)
    return texts[1:]


def drafts(pieces):
    """The last state of each text that a later one has replaced, and of the last one."""
    own = [piece for piece in pieces if piece.kind != "end"]
    ends = [one.kind == "replace" for one in own[1:]] + [True]
    return [text for text, is_last in zip(shown(own), ends, strict=False) if is_last]


class Reader:
    def __init__(self, stream):
        self.pieces = []
        self._news = asyncio.Event()
        self.task = asyncio.create_task(self._read(stream))
        self.task.add_done_callback(lambda _: self._news.set())

    async def _read(self, stream):
        async for piece in stream:
            self.pieces.append(piece)
            self._news.set()

    async def shows(self, text, within_s=60):
        async with asyncio.timeout(within_s):
            while shown(self.pieces)[-1:] != [text]:
                assert not self.task.done(), (self.task.result(), self.pieces)
                self._news.clear()
                await self._news.wait()
        return self.pieces[-1]

    async def end(self):
        await self.task
        assert [piece.kind == "end" for piece in self.pieces].index(True) == len(self.pieces) - 1
        return self.pieces[-1]

    async def leave(self):
        self.task.cancel()
        await asyncio.wait([self.task])
