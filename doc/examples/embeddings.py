# The worker for embeddings.sql.
# With atomic off, the turn commits at once, and no transaction stays open during the call.
# The condition on as_of keeps the newer result if an older job finishes last. The time of the edit is in the payload,
# because a redrive gives a job a new pushed_at.
# A redirect is a failure, because a client would follow a 301 with a GET that has no body, and report a success.

import json
import os
import time
import urllib.error
import urllib.request
from typing import Any

from qlog_pg import Batch, Handler, Runner, Unavailable

STORE = """INSERT INTO embeddings VALUES (%s, %s, %s)
           ON CONFLICT (id) DO UPDATE SET vector = excluded.vector, as_of = excluded.as_of
           WHERE embeddings.as_of <= excluded.as_of"""


class NoRedirects(urllib.request.HTTPRedirectHandler):
    def redirect_request(self, *_: Any) -> None:
        return None


opener = urllib.request.build_opener(NoRedirects)


def call_service(texts: list[str]) -> Any:
    try:
        with opener.open(os.environ["EMBED_URL"], json.dumps(texts).encode(), timeout=30) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        if error.code in (429, 502, 503, 504):
            raise Unavailable(error.headers["Retry-After"], reason=f"HTTP {error.code}")
        raise
    except OSError as error:  # The service cannot be reached.
        raise Unavailable(reason=str(error)) from error


def embed(batch: Batch[Any]) -> None:
    [seconds] = batch.db.execute("SELECT seconds_to_turn('embed', '1 s')").fetchone()
    time.sleep(seconds)
    vectors = call_service([job.payload["body"] for job in batch.jobs])
    for job, vector in zip(batch.jobs, vectors):
        batch.db.execute(STORE, [job.payload["id"], json.dumps(vector), job.payload["edited"]])


Runner("", {"embed": Handler(embed, batch=100, concurrency=1, atomic=False)}).run()
