"""Durations, time zones, cron expressions and their ticks."""
