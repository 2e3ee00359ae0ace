"""Sets Django up, which a process can do only once."""

import os

import django
from django.conf import settings

DATABASE = {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ["PGDATABASE"]}

settings.configure(DATABASES={"default": DATABASE}, USE_TZ=True)
django.setup()
