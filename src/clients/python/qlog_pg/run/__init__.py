"""One run of a runner: its threads, and the life of a call. See doc/runner.md."""
