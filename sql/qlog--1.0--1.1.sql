-- qlog 1.0 to 1.1. CREATE EXTENSION runs qlog--1.0.sql and then this script, so a change is written only here.
\echo Use "ALTER EXTENSION qlog UPDATE" to load this file. \quit

-- New in 1.1
