-- qlog_router 1.0 to 1.1. CREATE EXTENSION runs qlog_router--1.0.sql and then this script.
\echo Use "ALTER EXTENSION qlog_router UPDATE" to load this file. \quit

@include overloads.inc
