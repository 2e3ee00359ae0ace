# The worker for webhooks.sql. It disables a receiver that answers 410, or has failed for three days.
# With atomic off, its note of a failure commits although the job does not end.
# A redirect is a failure, because a client would follow a 301 with a GET that has no body, and report a success.

import json
import urllib.request
from typing import Any

from qlog_pg import Handler, Job, Runner, Snooze, Unavailable

FAILED = """UPDATE receivers SET failing_since = coalesce(failing_since, now()), error = %s
            WHERE id = %s RETURNING failing_since < now() - interval '3 days'"""
WORKS = "UPDATE receivers SET failing_since = NULL, error = NULL WHERE id = %s AND error IS NOT NULL"


class NoRedirects(urllib.request.HTTPRedirectHandler):
    def redirect_request(self, *_: Any) -> None:
        return None


opener = urllib.request.build_opener(NoRedirects)


def deliver(job: Job[Any]) -> None:
    [url] = job.db.execute("SELECT url FROM receivers WHERE id = %s", [job.partition]).fetchone()
    headers = {"Content-Type": "application/json", "Webhook-Id": str(job.message_id)}
    try:
        opener.open(urllib.request.Request(url, json.dumps(job.payload).encode(), headers), timeout=10).close()
    except Exception as error:
        [is_dead] = job.db.execute(FAILED, [str(error), job.partition]).fetchone()
        if is_dead or getattr(error, "code", None) == 410:
            raise Snooze("infinity") from error
        retry_after = getattr(error, "headers", {}).get("Retry-After")
        raise Unavailable(retry_after, only_partition=True, reason=str(error)) from error
    job.db.execute(WORKS, [job.partition])


Runner("", {"webhooks": Handler(deliver, atomic=False)}).run()
