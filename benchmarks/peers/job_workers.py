"""Workers of the task queues on Redis: each is filled while paused and drained on command."""

import threading
import time
from contextlib import ExitStack
from typing import Any, Final

JOB: Final = "x" * 500
WAIT_S: Final = 100.0
POLL_S: Final = 0.001
PREFETCH: Final = 20
RESUMES_MS: Final = 20
"""How long a paused Dramatiq worker takes to notice a resume; the default is a second."""


class _Worker:
    """`_handled` is called by the worker's threads."""

    def __init__(self) -> None:
        self._left = 0
        self._lock = threading.Lock()
        self._done = threading.Event()

    def fill(self, count: int) -> float:
        self._done.clear()
        self._left = count
        self._send(count)
        return float(count)

    def drain(self, count: int) -> float:
        """Seconds until the last job was handled and the server has none left."""
        began = time.perf_counter()
        self._let_go()
        assert self._done.wait(WAIT_S), f"{self._left} of {count} jobs were not handled"
        while self._unsettled():
            time.sleep(POLL_S)
        took_s = time.perf_counter() - began
        self._rest()
        return took_s

    def _handled(self) -> None:
        with self._lock:
            self._left -= 1
            if self._left == 0:
                self._done.set()

    def _send(self, count: int) -> None:
        raise NotImplementedError

    def _let_go(self) -> None:
        """Resume the worker."""
        raise NotImplementedError

    def _rest(self) -> None:
        """Pause the worker."""

    def _unsettled(self) -> int:
        """Jobs that the server still has."""
        raise NotImplementedError


class Dramatiq(_Worker):
    """Dramatiq with its default of eight threads."""

    def __init__(self, url: str) -> None:
        super().__init__()
        import dramatiq
        from dramatiq.brokers.redis import RedisBroker

        self._broker: Any = RedisBroker(url=url)
        dramatiq.set_broker(self._broker)

        def job(text: str) -> None:
            self._handled()

        self._job: Any = dramatiq.actor(job, broker=self._broker, queue_name="jobs")
        self._worker: Any = dramatiq.Worker(self._broker, worker_timeout=RESUMES_MS)
        self._worker.start()
        self._worker.pause()

    def _send(self, count: int) -> None:
        for _ in range(count):
            self._job.send(JOB)

    def _let_go(self) -> None:
        self._worker.resume()

    def _rest(self) -> None:
        self._worker.pause()

    def _unsettled(self) -> int:
        return int(self._broker.do_qsize("jobs"))

    def close(self) -> None:
        self._worker.resume()
        self._worker.stop()


class Celery(_Worker):
    """Celery with its solo pool and late acknowledgements.

    It cannot be paused, so the first job of each filling blocks until the timing starts. Up to
    twenty jobs are prefetched by then.
    """

    def __init__(self, url: str) -> None:
        super().__init__()
        from celery import Celery as App
        from celery.contrib.testing.worker import start_worker

        self._app: Any = App("benchmark", broker=url)
        self._app.conf.update(
            task_acks_late=True,
            task_ignore_result=True,
            worker_prefetch_multiplier=PREFETCH,
        )
        self._gate = threading.Event()

        def job(text: str) -> None:
            if text:
                self._handled()
            else:
                self._gate.wait(WAIT_S)

        self._job: Any = self._app.task(job, name="job")
        self._closing = ExitStack()
        worker = start_worker(self._app, pool="solo", perform_ping_check=False)
        self._closing.enter_context(worker)
        self._redis: Any = self._app.connection_for_read().default_channel.client

    def _send(self, count: int) -> None:
        self._gate.clear()
        for text in ("", *[JOB] * count):
            self._job.apply_async((text,))

    def _let_go(self) -> None:
        self._gate.set()

    def _unsettled(self) -> int:
        return int(self._redis.llen("celery")) + int(self._redis.hlen("unacked"))

    def close(self) -> None:
        self._gate.set()
        self._closing.close()


def open_peer(name: str, url: str) -> _Worker:
    return Celery(url) if name.startswith("celery") else Dramatiq(url)
