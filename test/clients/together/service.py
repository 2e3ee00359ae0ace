"""The mock service that the jobs call. It bans one tenant for a while, later has an outage, and notes each call.

Until it is mended, it also tells the first job of another tenant to hold its key.
"""

import json
import threading
import time
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from plan import BANNED_TENANT, RETRY_AFTER

TROUBLE = 1.2  # the seconds of the ban, and of the outage
DONE, LATER, GONE, LOCKED, BANNED, DOWN = 200, 202, 410, 423, 429, 503
HOLDING = {"snooze": GONE, "refusal": LOCKED}


@dataclass
class Call:
    jobs: list
    lease: int
    began: float
    status: int
    ended: float | None = None


class Service:
    def __init__(self, plan):
        self.plan = plan
        self.calls = []
        self.served = set()
        self.snoozed = set()
        self.ban_ends = self.outage_ends = None
        self.holding = HOLDING.get(plan.hold)  # the status, until the service is mended

        # In an outage, the long refusal would pause the whole group.
        self.may_go_down = plan.hold == "none"
        self.lock = threading.Lock()
        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Request, bind_and_activate=False)
        self.server.request_queue_size = 64
        self.server.service = self
        self.server.handle_error = lambda *_: None  # A killed worker reads no reply.
        self.server.server_bind()
        self.server.server_activate()
        self.url = f"http://127.0.0.1:{self.server.server_port}/"
        threading.Thread(target=self.server.serve_forever, args=[0.05], daemon=True).start()

    def close(self):
        self.server.shutdown()
        self.server.server_close()

    def share_served(self):
        return len(self.served) / sum(job.must_run for job in self.plan.jobs)

    def is_idle(self):
        return all(call.ended for call in self.calls)

    def _decide(self, jobs, now):
        """The troubles begin with the progress of the work, so a slow machine meets them too."""
        if self.holding and any(job.holds_key for job in jobs):
            return self.holding
        is_banned = any(job.tenant == BANNED_TENANT for job in jobs)
        if self.ban_ends is None and is_banned:
            self.ban_ends = now + TROUBLE
        if self.outage_ends is None and self.may_go_down and self.share_served() > 0.4:
            self.outage_ends = now + TROUBLE
        if self.outage_ends is not None and now < self.outage_ends:
            return DOWN
        if is_banned and now < self.ban_ends:
            return BANNED
        early = {job.id for job in jobs if job.snoozes} - self.snoozed
        if early:
            self.snoozed |= early
            return LATER
        self.served |= {job.id for job in jobs if job.must_run}
        return DONE

    def answer(self, request):
        jobs = [self.plan.jobs[number] for number in request["ids"]]
        with self.lock:
            now = time.time()
            call = Call(jobs, int(request["lease"]), now, self._decide(jobs, now))
            self.calls.append(call)

        # The calls take different times, so jobs that run side by side overtake each other.
        time.sleep(0.005 + 0.01 * (jobs[0].id % 3))
        call.ended = time.time()
        return call.status


class Request(BaseHTTPRequestHandler):
    def do_POST(self):
        status = self.server.service.answer(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.send_response(status)
        self.send_header("Retry-After", str(RETRY_AFTER))
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass
