-- Finds the functions that casts and operator classes may run. $1 has the objects that
-- reached_functions.sql found, and $2 the seeds that it was given. Returns the next seeds, or no
-- row if there is no new function.
WITH RECURSIVE reached AS (
    SELECT * FROM jsonb_to_recordset($1::jsonb) r(kind text, id oid, path text, body text)),
casts AS (SELECT castfunc, castsource, casttarget FROM pg_cast
    WHERE oid >= 16384 AND (SELECT prolang > 13 FROM pg_proc WHERE oid = castfunc)),
classes AS (
    SELECT c.oid AS class, opcdefault, opcintype, member FROM pg_opclass c, LATERAL (
        SELECT amproc::oid FROM pg_amproc WHERE amprocfamily = opcfamily
        UNION SELECT (SELECT oprcode::oid FROM pg_operator WHERE oid = amopopr) FROM pg_amop
        WHERE amopfamily = opcfamily) members(member)
    WHERE c.oid >= 16384 AND (SELECT prolang > 13 FROM pg_proc WHERE oid = member)),
-- The types of all values at hand. A table stands here as the type of its rows.
held(id, path) AS (
    SELECT CASE kind WHEN 'type' THEN id ELSE (SELECT reltype FROM pg_class WHERE oid = id) END, path
    FROM reached WHERE kind IN ('type', 'read', 'written')
    UNION SELECT part, path FROM held, LATERAL (SELECT * FROM pg_type WHERE oid = id OFFSET 0) t, LATERAL (
        SELECT unnest(ARRAY[typelem, typarray, typbasetype])
        UNION ALL SELECT atttypid FROM pg_attribute WHERE attrelid = typrelid
        UNION ALL SELECT refobjid FROM pg_depend WHERE classid = refclassid AND classid = 'pg_type'::regclass AND objid = id
        UNION ALL SELECT (SELECT reltype FROM pg_class WHERE oid = inhrelid) FROM pg_inherits
        WHERE inhparent = typrelid) parts(part)
    WHERE part >= 16384),
implied(id, path) AS (
    SELECT castfunc, path FROM casts JOIN held ON id IN (castsource, casttarget)
    WHERE EXISTS (TABLE casts) AND (castsource < 16384 OR castsource IN (SELECT id FROM held))
        AND (casttarget < 16384 OR casttarget IN (SELECT id FROM held))
    UNION SELECT member, path FROM held, LATERAL (SELECT typrelid FROM pg_type WHERE oid = id OFFSET 0) t, classes
    WHERE EXISTS (TABLE classes) AND (opcdefault AND opcintype = id OR class IN (
        SELECT unnest(indclass) FROM pg_index WHERE indrelid = typrelid
        UNION ALL SELECT unnest(partclass) FROM pg_partitioned_table WHERE partrelid = typrelid
        UNION ALL SELECT rngsubopc FROM pg_range WHERE rngtypid = id))
    -- Any SQL that compares values may have one of a built-in type, such as json.
    UNION SELECT member, path FROM classes, reached WHERE EXISTS (TABLE classes) AND opcdefault AND opcintype < 16384
        AND body ~* '[(<=>]|\m(by|distinct|union|intersect|except)\M')
SELECT ($2::jsonb || jsonb_agg(implied))::text FROM implied HAVING NOT $2::jsonb @> jsonb_agg(implied)
