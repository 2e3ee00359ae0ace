"""Connections, their pools, and the transaction of a job."""
