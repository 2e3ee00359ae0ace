-- The tables of the shop. A superuser runs this once. The worker creates the queues.
CREATE EXTENSION IF NOT EXISTS qlog_own_schema CASCADE;
CREATE EXTENSION IF NOT EXISTS qlog_jobs SCHEMA qlog;

CREATE TABLE orders (id int PRIMARY KEY, region text NOT NULL, amount numeric NOT NULL);
CREATE TABLE exports (
    id uuid PRIMARY KEY,
    flow uuid NOT NULL,
    state text NOT NULL DEFAULT 'running',
    csv text,
    created_at timestamptz NOT NULL DEFAULT now());
CREATE TABLE export_pages (
    export uuid NOT NULL REFERENCES exports ON DELETE CASCADE,
    region text NOT NULL,
    last_order int NOT NULL,
    csv text NOT NULL,
    PRIMARY KEY (export, region, last_order));

INSERT INTO orders SELECT id, (ARRAY['north', 'south'])[id % 2 + 1], id % 90 + 10 FROM generate_series(1, 5000) AS id;
