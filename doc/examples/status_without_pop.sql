-- Lets the role "web" push jobs to the queue "thumbnails" and read their status, but not take them. See doc/howto/results.md.
--
-- job_status needs the privilege pop. This function runs with the privileges of its owner, so create it as a role that may pop.
CREATE FUNCTION public.thumbnail_status(id uuid, OUT state text, OUT result json, OUT progress json)
SECURITY DEFINER SET search_path = pg_catalog, pg_temp
BEGIN ATOMIC SELECT state, result, progress FROM qlog.job_status('thumbnails', id); END;

REVOKE ALL ON FUNCTION public.thumbnail_status FROM PUBLIC;
GRANT EXECUTE ON FUNCTION public.thumbnail_status TO web;
SELECT queue_grant('thumbnails', 'web', 'push');
