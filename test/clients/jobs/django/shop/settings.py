import os

_POSTGRES = {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ["PGDATABASE"]}
DATABASES = {
    "default": {**_POSTGRES},
    "reports": {**_POSTGRES, "CONN_MAX_AGE": None, "CONN_HEALTH_CHECKS": True, "TEST": {"MIRROR": "default"}},
    "archive": {**_POSTGRES, "TEST": {"MIRROR": "default"}},
    "bare": {**_POSTGRES, "TEST": {"NAME": "without_qlog"}},
    "lite": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"},
}
INSTALLED_APPS = ["shop"]
ADMINS = ["admin@example.com"]
