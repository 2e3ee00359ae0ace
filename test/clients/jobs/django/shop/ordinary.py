"""Tasks as Django's documentation allows them. Each writes accounts whose names begin with its key."""

from concurrent.futures import ThreadPoolExecutor

from django.db import IntegrityError, close_old_connections, connection, transaction
from django.tasks import task

from .models import Account

accounts = Account.objects


@task
def note_the_failure(key):
    accounts.create(name=key)
    try:
        raise OSError("the file is damaged")
    except OSError:
        accounts.filter(name=key).update(is_active=True)
        raise


@task
def skip_duplicates(key):
    for name in "abab":
        try:
            accounts.create(name=key + name)
        except IntegrityError:
            pass


@task
def commit_in_parts(key):
    for part in range(3):
        with transaction.atomic():
            accounts.create(name=f"{key}{part}")
            if part == 2:
                raise OSError("the third part fails")


@task
def durable_block(key):
    with transaction.atomic(durable=True):
        accounts.create(name=key)


@task
def refresh_connections(key):
    close_old_connections()
    accounts.create(name=key)


@task
def close_connection(key):
    connection.close()
    accounts.create(name=key)


@task
def vacuum(key):
    connection.cursor().execute("VACUUM shop_account")


@task
def helper_thread(key):
    def activate():
        accounts.filter(name=key).update(is_active=True)
        connection.close()

    accounts.create(name=key)
    with ThreadPoolExecutor(1) as pool:
        pool.submit(activate).result()


@task
def on_commit_writes(key):
    transaction.on_commit(lambda: accounts.create(name=key))


@task
def on_commit_fails(key):
    with transaction.atomic():
        transaction.on_commit(lambda: 1 / 0)


@task
def lock_a_row(key):
    accounts.create(name=key)
    with transaction.atomic():
        account = accounts.select_for_update().get(name=key)
        account.is_active = True
        account.save()


@task
def get_or_create_and_iterate(key):
    accounts.get_or_create(name=key)
    accounts.get_or_create(name=key)
    return len(list(accounts.filter(name=key).iterator(chunk_size=1)))
