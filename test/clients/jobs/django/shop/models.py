from django.db import models


class Note(models.Model):
    text = models.TextField()


class Account(models.Model):
    name = models.TextField(unique=True)
    is_active = models.BooleanField(default=False)
