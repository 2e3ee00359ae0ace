"""The start of the command qlog-worker, which is also python -m qlog_pg."""

from .run.signals import end_at_sigterm


def main() -> None:
    end_at_sigterm()
    from . import command  # Loading psycopg takes a while, in which a signal may come.

    command.main()


if __name__ == "__main__":
    main()
