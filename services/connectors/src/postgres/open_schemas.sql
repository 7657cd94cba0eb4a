-- Lists the ways in which a third user can put code into the schemas $1, each with its cure.
WITH path AS (SELECT oid AS id, nspname, nspowner, nspacl FROM pg_namespace WHERE nspname = ANY ($1::name[])),
tables AS (
    SELECT DISTINCT relnamespace, relowner FROM pg_class
    WHERE relkind IN ('r', 'p', 'v', 'm', 'f') AND relpersistence <> 't' AND oid >= 16384),
-- These roles control the connector's data already, so they would gain nothing.
trusted(id) AS (
    SELECT oid FROM pg_roles WHERE rolsuper OR rolname = current_user
    UNION SELECT datdba FROM pg_database WHERE datname = current_database()
    UNION SELECT relowner FROM tables WHERE (SELECT count(DISTINCT relowner) FROM tables) = 1
    UNION SELECT nspowner FROM path JOIN tables ON relnamespace = id AND relowner = nspowner),
third AS (
    SELECT r.oid AS id, rolname FROM pg_roles r
    WHERE rolcanlogin AND has_database_privilege(r.oid, current_database(), 'CONNECT')
        AND NOT EXISTS (SELECT FROM trusted t WHERE pg_has_role(r.oid, t.id, 'MEMBER'))),
code(schema, name, owner, object) AS (
    SELECT nspname, oprname, oprowner, 'OPERATOR ' || o.oid::regoperator
    FROM pg_operator o JOIN path ON id = oprnamespace WHERE oprowner NOT IN (TABLE trusted)
    UNION ALL SELECT nspname, proname, proowner, 'ROUTINE ' || p.oid::regprocedure
    FROM pg_proc p JOIN path ON id = pronamespace WHERE proowner NOT IN (TABLE trusted)),
-- The holder 0 is PUBLIC.
openings(holder, risk, cure) AS (
    SELECT nspowner, format('owns the schema %I', nspname),
        format('ALTER SCHEMA %I OWNER TO %I;', nspname, current_user)
    FROM path
    UNION ALL SELECT grantee, format('may create objects in the schema %I', nspname),
        format('REVOKE CREATE ON SCHEMA %I FROM %s;', nspname, coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC'))
    FROM path, aclexplode(nspacl) WHERE privilege_type = 'CREATE' AND grantee <> nspowner
    UNION ALL SELECT owner, format('owns an overload of %s in the schema %I', name, schema), format('DROP %s;', object)
    FROM code
    WHERE EXISTS (SELECT FROM pg_proc WHERE proname = name AND proowner <> owner AND pronamespace IN (SELECT id FROM path))
        OR EXISTS (SELECT FROM pg_operator WHERE oprname = name AND oprowner <> owner AND oprnamespace IN (SELECT id FROM path)))
SELECT format('%I of the database %I %s', min(rolname::text), current_database(), risk), cure
FROM openings JOIN third ON holder = 0 OR pg_has_role(id, holder, 'MEMBER')
GROUP BY risk, cure ORDER BY cure DESC
