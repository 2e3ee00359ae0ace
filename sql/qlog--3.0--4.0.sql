-- qlog 3.0 to 4.0. A new installation runs qlog--4.0.sql instead, and both must leave the same objects.
\echo Use "ALTER EXTENSION qlog UPDATE" to load this file. \quit


---- A worker can see how many leases of a job have expired in a row

ALTER FOREIGN TABLE qlog_messages ADD COLUMN expired_leases int;
