"""A job for RQ and Celery. As a program, it queues a job for each line of its input: jobs.py rq|celery"""

import os
import sys
import time

from celery import Celery
from redis import Redis
from rq import Queue, Worker

url = os.environ["REDIS_URL"]
app = Celery("jobs", broker=url, backend=url)


def work(number):
    os.write(1, f"ran {number}\n".encode())


task = app.task(name="work")(work)


def until(is_done):
    while not is_done():
        time.sleep(0.1)


def run_rq(number, redis=Redis.from_url(url)):
    # Emptying a queue runs a script that derives its keys.
    unwanted = Queue("unwanted", connection=redis)
    unwanted.enqueue("jobs.work", -1)
    assert unwanted.empty() == 1
    job = Queue(["urgent", "default"][number % 2], connection=redis).enqueue("jobs.work", number)
    until(lambda: job.is_finished and all(worker.get_state() == "idle" for worker in Worker.all(redis)))


def run_celery(number):
    until(task.apply_async((number,), priority=number % 10).successful)


if __name__ == "__main__":
    for line in sys.stdin:
        {"rq": run_rq, "celery": run_celery}[sys.argv[1]](int(line))
        print(f"sent {int(line)}", flush=True)
