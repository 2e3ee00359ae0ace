"""The classes Worker and AsyncWorker, which are runners in another Mode."""
