-- qlog 3.0 to 4.0. A new installation runs qlog--4.0.sql instead, and both must leave the same objects.
\echo Use "ALTER EXTENSION qlog UPDATE" to load this file. \quit
