-- What the tests of the packages expect in their database. They connect as the role app, which may become tenant.
CREATE TABLE done (n int CHECK (n > 0));
CREATE TABLE once (n int UNIQUE INITIALLY DEFERRED);
GRANT ALL ON done, once TO app, tenant;
