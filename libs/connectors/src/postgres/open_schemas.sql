-- Lists the schemas of the search path $1 in order, each with the ways in which a third user can
-- put code there, and their cures. $2 is a JSON array of the statement's tables, each as the parts
-- of its name. $3 says that the statement itself calls nothing. $4 has the session's schemas, in
-- which tables are found too. The entry * stands for every schema, also for one yet to be created.
-- $5 is the owner of the function that searches the path, who could change it anyway, or else 0.
WITH path AS (
    SELECT name, place, n.oid AS id, nspowner, nspacl
    FROM regexp_matches(concat_ws(',', $1::text, 'pg_catalog', (
            SELECT string_agg(quote_ident(nspname), ',') FROM pg_namespace
            WHERE '*' = ANY (string_to_array($1, ',')) AND nspname !~ '^pg_')),
        '"((?:[^"]|"")*)"|([^,[:space:]]+)', 'g')
        WITH ORDINALITY entries(entry, place)
    CROSS JOIN coalesce(replace(entry[1], '""', '"'), lower(entry[2] COLLATE "C")) written
    CROSS JOIN CAST(CASE written WHEN '$user' THEN current_user::text ELSE written END AS name) name
    LEFT JOIN pg_namespace n ON nspname = name
    WHERE n.oid IS NOT NULL OR name !~ '^(pg_|$)'),
this_database AS (SELECT oid AS id, datname, datdba, datacl FROM pg_database WHERE datname = current_database()),
used AS (
    SELECT parts, relowner, nspowner, relkind = 'v' OR relrowsecurity AS may_call
    FROM jsonb_array_elements($2::jsonb) parts
    JOIN pg_class ON relname = (parts ->> -1)::name JOIN pg_namespace n ON n.oid = relnamespace
    WHERE coalesce(nspname = (parts ->> -2)::name, n.oid IN (SELECT id FROM path) OR nspname = ANY ($4::name[]))),
trusted(id) AS (
    SELECT oid FROM pg_roles WHERE rolsuper OR rolname = current_user OR oid = $5::oid
    UNION SELECT datdba FROM this_database
    -- A user must not become trusted by creating a table of the same name in another schema.
    UNION SELECT unnest(ARRAY[relowner, nspowner]) FROM used own
    WHERE NOT EXISTS (SELECT FROM used WHERE parts = own.parts AND relowner <> own.relowner)),
third AS (
    SELECT r.oid AS id, rolname FROM pg_roles r, this_database d
    WHERE rolcanlogin AND has_database_privilege(r.oid, d.id, 'CONNECT')
        AND NOT EXISTS (SELECT FROM trusted t WHERE pg_has_role(r.oid, t.id, 'MEMBER'))
        AND (NOT $3::bool OR EXISTS (SELECT FROM used WHERE may_call))),
code(schema, name, owner, kind, id) AS (
    SELECT oprnamespace, oprname, oprowner, 'operator', oid FROM pg_operator
    WHERE oprnamespace IN (SELECT id FROM path)
    UNION ALL SELECT pronamespace, proname, proowner, 'routine', oid FROM pg_proc
    WHERE pronamespace IN (SELECT id FROM path)),
-- The holder 0 is PUBLIC.
openings(place, holder, risk, cure) AS (
    SELECT place, nspowner, format('owns the schema %I', name),
        format('ALTER SCHEMA %I OWNER TO %s;', name, datdba::regrole)
    FROM path, this_database
    UNION ALL SELECT place, grantee, format('may create objects in the schema %I', name),
        format('REVOKE CREATE ON SCHEMA %I FROM %s;', name, coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC'))
    FROM path, aclexplode(nspacl) WHERE privilege_type = 'CREATE' AND grantee <> nspowner
    UNION ALL SELECT place, grantee, format('may create the schema %I', name),
        format('REVOKE CREATE ON DATABASE %I FROM %s;', datname, coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC'))
    FROM path, this_database, aclexplode(datacl) WHERE privilege_type = 'CREATE' AND path.id IS NULL
    UNION ALL SELECT place, owner, format('owns an overload of %s in the schema %I', own.name, path.name),
        format('DROP %s %s;', upper(kind),
            CASE kind WHEN 'operator' THEN own.id::regoperator::text ELSE own.id::regprocedure::text END)
    FROM path JOIN code own ON schema = path.id
    WHERE owner NOT IN (TABLE trusted) AND EXISTS (SELECT FROM code WHERE name = own.name AND owner <> own.owner)
        -- This usually spares a scan of all built-in functions, whose OIDs are below 16384.
        AND EXISTS (SELECT FROM pg_proc WHERE oid >= 16384 AND proowner NOT IN (TABLE trusted)
            UNION ALL SELECT FROM pg_operator WHERE oid >= 16384 AND oprowner NOT IN (TABLE trusted))),
risks AS (
    SELECT place, format('%I %s', min(rolname::text), risk) AS risk, cure
    FROM openings JOIN third ON holder = 0 OR pg_has_role(id, holder, 'MEMBER')
    GROUP BY place, openings.risk, cure)
SELECT quote_ident(name), risk, cure FROM path LEFT JOIN risks USING (place) ORDER BY place, cure
