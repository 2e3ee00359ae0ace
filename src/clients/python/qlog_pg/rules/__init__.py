"""The decisions of a runner. Nothing here does I/O: time and chance come as arguments."""
