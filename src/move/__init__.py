#!/usr/bin/env python3
"""qlog_move: moves a cluster with its queues from one server, blue, to another, green."""

VERSION = "@version@"
