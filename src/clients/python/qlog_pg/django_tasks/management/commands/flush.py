"""The command manage.py flush, which a TransactionTestCase calls too. It also removes tasks.

Django's signal post_migrate would tell of a flush, but applications send that for other reasons.
"""

from typing import Any

from django.apps import apps
from django.core.management import find_commands, load_command_class
from django.db import connections, transaction

from ...queues import remove_tasks


def _hidden_command() -> Any:
    """Return the class that this one hides: that of a later app, or else Django's."""
    configs = list(apps.get_app_configs())
    after_ours = [config.name for config in configs].index("qlog_pg.django_tasks") + 1
    for config in configs[after_ours:]:
        if "flush" in find_commands(f"{config.path}/management"):
            return type(load_command_class(config.name, "flush"))
    return type(load_command_class("django.core", "flush"))


class Command(_hidden_command()):  # type: ignore[misc]
    def handle(self, **options: Any) -> Any:
        database = options["database"]
        operations = connections[database].ops
        flush_tables = operations.execute_sql_flush

        def flush_tables_and_tasks(statements: list[str]) -> None:
            with transaction.atomic(database):
                flush_tables(statements)
                remove_tasks(database)

        # Only this call tells that the user has confirmed the flush.
        operations.execute_sql_flush = flush_tables_and_tasks
        try:
            return super().handle(**options)
        finally:
            operations.execute_sql_flush = flush_tables
