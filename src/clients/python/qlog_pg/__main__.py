"""python -m qlog_pg is the command qlog-worker."""

from .command import main

if __name__ == "__main__":
    main()
