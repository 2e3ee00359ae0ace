"""run_job(), which calls a handler in a test, without a queue."""
