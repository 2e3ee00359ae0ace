"""Jobs and their deaths, with Sentry's SDK. The events stay in this process."""

import flavors
import pytest
from support import until

sentry_sdk = pytest.importorskip("sentry_sdk", minversion="2")


class Each:
    def test_a_death_has_its_exception_and_no_other_jobs_user(self):
        events = []

        class Keep(sentry_sdk.Transport):
            def capture_envelope(self, envelope):
                events.extend(filter(None, [envelope.get_event()]))

        async def handle(job):
            if job.payload == "ann":
                sentry_sdk.set_user({"id": "ann"})
                sentry_sdk.set_tag("plan", "gold")
            sentry_sdk.capture_message(job.payload)
            if job.payload == "dies":
                raise KeyError("vat")

        async def on_death(job, error):
            sentry_sdk.set_user({"id": "hook"})

        sentry_sdk.init(dsn="http://key@localhost/1", transport=Keep, send_client_reports=False)
        self.addCleanup(sentry_sdk.get_global_scope().set_client, None)
        self.new_queue(retry_limit=0)
        self.push("ann", "dies")
        with self.running(self.runner(handle, concurrency=1, on_death=self.adapt(on_death))):
            until(lambda: len(events) == 3)
        sentry_sdk.capture_message("afterwards")

        of_ann, *others = events
        assert (of_ann["user"], of_ann["tags"]) == ({"id": "ann"}, {"plan": "gold"})
        assert [(event.get("user"), event.get("tags")) for event in others] == [(None, None)] * 3
        [exception] = others[1]["exception"]["values"]
        assert exception["type"] == "KeyError"
        assert exception["stacktrace"]["frames"][-1]["function"] == "handle"
        assert others[1]["extra"]["queue"] == self.queue


class TestThreads(Each, flavors.Threads, flavors.RunnerTest):
    pass


class TestTasks(Each, flavors.Tasks, flavors.RunnerTest):
    pass
