"""One run: its slots, and the threads that pop, answer, renew and stop."""
