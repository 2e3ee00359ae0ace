"""One call of a handler: its job, its transaction, its steps and its answer."""
