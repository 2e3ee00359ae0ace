-- qlog 1.6 to 1.7. A new installation runs qlog--1.7.sql instead, and both must leave the same objects.
\echo Use "ALTER EXTENSION qlog UPDATE" to load this file. \quit
