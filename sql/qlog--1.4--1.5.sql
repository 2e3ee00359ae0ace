-- qlog 1.4 to 1.5. A new installation runs qlog--1.5.sql instead, and both must leave the same objects.
\echo Use "ALTER EXTENSION qlog UPDATE" to load this file. \quit
