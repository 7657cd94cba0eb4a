-- Lists the search path, body and owner of each function that the SQL $1 may run in the path $2.
-- With $3, the session's path, which the caller has saved as ottla.path, is searched too.
-- It follows the names in SQL text, partitions, triggers, the actions of foreign keys, and the
-- dependencies of each object and of its parts, such as defaults, checks, rules and policies.
-- $4 has the seeds: further functions to begin at, which implied_functions.sql has found. If that
-- query may find any function, a row without an owner has all reached objects as its body.
-- Objects below the OID 16384 are built in. OFFSET 0 keeps each step on an index.
WITH RECURSIVE kinds(kind, class) AS (VALUES ('function', 'pg_proc'::regclass), ('type', 'pg_type'),
    ('operator', 'pg_operator'), ('written', 'pg_class'), ('read', 'pg_class')),
reached(kind, id, path, body, owner) AS (
    SELECT 'statement', 0::oid, concat_ws(',', nullif($2::text, ''),
        CASE WHEN $3::bool THEN current_setting('ottla.path') END) COLLATE "C", $1::text COLLATE "C", 0::oid
    UNION ALL SELECT 'seed', id, path, NULL, 0 FROM jsonb_to_recordset($4::jsonb) seed(id oid, path text)
    -- The condition lowers the planner's estimate, by which it sizes a hash table for every run.
    WHERE sign(id::int8) = 1
    UNION SELECT step.kind, step.id, coalesce(own_path, path), prosrc, proowner
    FROM reached r CROSS JOIN LATERAL (
        SELECT named.kind, named.id FROM (
            SELECT array_agg(word::name) FILTER (WHERE NOT is_path) AS words,
                array_agg(word::name) FILTER (WHERE is_path) AS schemas,
                ' ' || string_agg(word, ' ') || ' ' AS spaced
            FROM (VALUES (body, false), ('pg_catalog,' || replace(path, '$user', current_user), true),
                (substring(body, '(?i)(?:search_path|schema\s).*'), true)) texts(content, is_path),
                regexp_matches(content, '"((?:[^"]|"")*)"|((?:[\w$]|[^[:ascii:]])+|[-+*/<>=~!@#%^&|`?]+|[.])', 'g') token,
                coalesce(replace(token[1], '""', '"'), lower(token[2])) word) split,
        LATERAL (
            SELECT 'function', oid, pronamespace, proname FROM pg_proc WHERE proname = ANY (words) AND body ~ '[(]'
            UNION ALL SELECT 'type', oid, typnamespace, typname FROM pg_type
            WHERE typname = ANY (words) AND body ~ '[(:;'']'
            -- An operator may touch a sign, or be spelled as a keyword.
            UNION ALL SELECT 'operator', oid, oprnamespace, oprname FROM pg_operator
            WHERE oid >= 16384 AND (strpos(replace(body, '!=', '!= <>'), oprname) > 0
                OR words && '{like,ilike,similar}' AND oprname ~ '^!?~~?[*]?$'
                OR words && '{in,between,case,distinct,nullif,using,natural}' AND oprname ~ '^[<=>]{1,2}$')
            UNION ALL SELECT CASE WHEN words && '{insert,update,delete,merge,truncate}' THEN 'written' ELSE 'read' END,
                oid, relnamespace, relname FROM pg_class WHERE relname = ANY (words) OFFSET 0) named(kind, id, schema, name)
        WHERE body IS NOT NULL AND (SELECT nspname = ANY (schemas)
            OR strpos(spaced, format(' %s . %s ', nspname, name)) > 0 FROM pg_namespace WHERE oid = schema)
        UNION ALL SELECT 'function', r.id WHERE r.kind = 'seed'
        -- Any user may add a cast to a type of their own. That counts only if both are reached.
        UNION ALL SELECT 'function', castfunc FROM pg_cast c
        WHERE r.kind = 'type' AND c.oid >= 16384 AND r.id IN (castsource, casttarget)
            AND (SELECT count(DISTINCT typowner) = 1 FROM pg_type t WHERE t.oid IN (castsource, casttarget)
                AND (t.oid = r.id OR NOT (SELECT rolsuper FROM pg_roles WHERE oid = typowner)))
        UNION ALL SELECT target.kind, refobjid FROM (
            SELECT tableoid, oid FROM pg_constraint WHERE conrelid = r.id AND contype = 'c' AND conislocal
            UNION ALL SELECT 'pg_class'::regclass, partrelid FROM pg_partitioned_table WHERE partrelid = r.id
            UNION ALL SELECT 'pg_class'::regclass, indexrelid FROM pg_index
            WHERE indrelid = r.id AND coalesce(indexprs, indpred) IS NOT NULL) part(class, id),
            LATERAL (SELECT * FROM pg_depend WHERE classid = part.class AND objid = part.id OFFSET 0) used, kinds target
        WHERE r.kind = 'partition' AND target.class = refclassid AND refclassid <> 'pg_class'::regclass
        UNION ALL SELECT 'partition', inhrelid FROM pg_inherits
        WHERE r.kind IN ('written', 'partition') AND inhparent = r.id
            AND (SELECT relhassubclass FROM pg_class WHERE oid = r.id)
        UNION ALL SELECT 'function', tgfoid FROM pg_trigger
        WHERE r.kind IN ('written', 'partition') AND tgrelid = r.id
        UNION ALL SELECT 'written', tgconstrrelid FROM pg_trigger
        WHERE r.kind = 'written' AND tgrelid = r.id AND tgfoid::regproc::text ~ 'RI_FKey_(cascade|set)'
        UNION ALL SELECT target.kind, used.refobjid FROM kinds own, kinds target,
            LATERAL (SELECT own.class::oid, r.id UNION ALL SELECT classid, objid FROM pg_depend
                WHERE refclassid = own.class AND refobjid = r.id AND deptype IN ('a', 'i') OFFSET 0) part(class, id),
            LATERAL (SELECT * FROM pg_depend WHERE classid = part.class AND objid = part.id OFFSET 0) used
        WHERE own.kind = r.kind AND target.class = used.refclassid
            AND (r.kind <> 'read' OR part.class IN ('pg_rewrite'::regclass, 'pg_policy'::regclass))
            AND CASE target.kind WHEN 'read' THEN part.class IN ('pg_rewrite'::regclass, 'pg_policy'::regclass)
                WHEN 'written' THEN r.kind = 'function' OR r.kind = 'written' AND part.class = 'pg_rewrite'::regclass
                ELSE true END) step
    LEFT JOIN LATERAL (
        SELECT prosrc, proowner, prosecdef AND pg_get_userbyid(proowner) <> current_user AS changes_user,
            (SELECT substr(entry, 13) FROM unnest(proconfig) entry WHERE entry LIKE 'search_path=%') AS own_path
        FROM pg_proc WHERE step.kind = 'function' AND oid = step.id
            -- Compiled functions, whose languages are 12 and 13, count only as triggers.
            AND (prolang > 13 OR prorettype = 'trigger'::regtype) OFFSET 0) definition ON true
    -- A function with its own user and its own path takes neither from the connector.
    WHERE step.id >= 16384 AND (own_path IS NULL OR NOT changes_user))
SELECT path, body, owner::text FROM reached WHERE kind = 'function' AND body <> ''
UNION ALL SELECT '', jsonb_agg(reached)::text, '' FROM reached WHERE kind <> 'partition'
HAVING (SELECT bool_or(prolang > 13) FROM pg_proc WHERE oid = ANY (ARRAY(
    SELECT castfunc FROM pg_cast WHERE oid >= 16384
    UNION ALL SELECT amproc::oid FROM pg_amproc WHERE oid >= 16384
    UNION ALL SELECT oprcode::oid FROM pg_operator WHERE oid >= 16384)))
