"""Runs jobs through Celery or RQ against the Redis port given, and prints their results as JSON.

    python3 python_queues.py celery|rq PORT
"""

import json
import sys

library, port = sys.argv[1], int(sys.argv[2])
url = f"redis://127.0.0.1:{port}/0"


def run_celery():
    from celery import Celery, chord
    from celery.contrib.testing.worker import start_worker

    app = Celery("jobs", broker=url, backend=url)

    @app.task(name="square")
    def square(number):
        return number * number

    @app.task(name="total")
    def total(numbers):
        return sum(numbers)

    with start_worker(app, perform_ping_check=False, shutdown_timeout=60):
        jobs = [square.apply_async((number,), priority=number) for number in range(10)]
        results = [job.get(timeout=60) for job in jobs]
        return results + [chord(square.s(number) for number in range(10))(total.s()).get(timeout=60)]


def run_rq():
    from redis import Redis
    from rq import Queue, SimpleWorker

    redis = Redis.from_url(url)
    queues = [Queue(name, connection=redis) for name in ("urgent", "mail")]
    jobs = [queues[number % 2].enqueue("operator.mul", number, number) for number in range(10)]
    SimpleWorker(queues, connection=redis).work(burst=True, logging_level="ERROR")
    return [job.result for job in jobs]


print(json.dumps({"celery": run_celery, "rq": run_rq}[library]()))
