-- qlog 1.9 to 1.10. A new installation runs qlog--1.10.sql instead, and both must leave the same objects.
\echo Use "ALTER EXTENSION qlog UPDATE" to load this file. \quit
