-- Lists the search path, body and owner of each function that the SQL $1 may run in the path $2.
-- It follows the names in SQL text, partitions, triggers, the actions of foreign keys, and the
-- dependencies of each object and of its parts, such as defaults, checks, rules and policies.
-- Objects below the OID 16384 are built in. OFFSET 0 keeps each step on an index.
WITH RECURSIVE kinds(kind, class) AS (VALUES ('function', 'pg_proc'::regclass), ('type', 'pg_type'),
    ('operator', 'pg_operator'), ('written', 'pg_class'), ('read', 'pg_class')),
reached(kind, id, path, body, owner) AS (
    SELECT 'statement', 0::oid, $2::text COLLATE "C", $1::text COLLATE "C", 0::oid
    UNION SELECT step.kind, step.id, coalesce(own_path, path), prosrc, proowner
    FROM reached r CROSS JOIN LATERAL (
        SELECT named.kind, named.id FROM (
            SELECT array_agg(coalesce(replace(word[1], '""', '"'), lower(word[2]))::name) AS words
            FROM regexp_matches(body || ' ' || replace(path, '$user', current_user),
                '"((?:[^"]|"")*)"|((?:[\w$]|[^[:ascii:]])+)', 'g') word) split,
        LATERAL (
            SELECT 'function', oid, pronamespace FROM pg_proc WHERE proname = ANY (words) AND body ~ '[(]'
            UNION ALL SELECT CASE WHEN words && '{insert,update,delete,merge,truncate}' THEN 'written' ELSE 'read' END,
                oid, relnamespace FROM pg_class WHERE relname = ANY (words) OFFSET 0) named(kind, id, schema)
        WHERE body IS NOT NULL AND (SELECT nspname FROM pg_namespace WHERE oid = schema) = ANY (words)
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
SELECT path, body, owner FROM reached WHERE kind = 'function' AND body <> ''
