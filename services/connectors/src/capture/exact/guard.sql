-- Gives a key as the replica identity to each table whose updates would fail with FULL.
DECLARE
    fix text;
BEGIN
    FOR fix IN
        -- The publications of updates or deletes that have a FULL table, or one of its parents.
        WITH published AS (
            SELECT c.oid AS id, prrelid, prattrs, prqual, to_jsonb(p) ->> 'pubgencols' AS generated
            FROM pg_class c
            CROSS JOIN LATERAL (SELECT c.oid UNION SELECT pg_partition_ancestors(c.oid)) up(id)
            JOIN pg_class above ON above.oid = up.id
            JOIN pg_publication p ON pubupdate OR pubdelete
            LEFT JOIN pg_publication_rel r ON (prpubid, prrelid) = (p.oid, above.oid)
            LEFT JOIN pg_publication_namespace n ON (pnpubid, pnnspid) = (p.oid, above.relnamespace)
            WHERE c.relreplident = 'f' AND c.relkind = 'r' AND pg_has_role(c.relowner, 'USAGE')
                AND has_schema_privilege(c.relnamespace, 'USAGE')
                AND (puballtables OR r.oid IS NOT NULL OR n.oid IS NOT NULL)),
        failing AS (
            SELECT id FROM published WHERE prattrs IS NOT NULL OR EXISTS (
                SELECT FROM pg_attribute WHERE attrelid = id AND NOT attisdropped
                    AND (attgenerated = 'v' OR attgenerated = 's' AND generated = 'n'))),
        keys AS (
            SELECT indrelid, indexrelid, indisprimary, array_agg(attname) AS names
            FROM pg_index JOIN pg_attribute ON attrelid = indrelid
                AND attnum = ANY ((indkey::int2[])[:indnkeyatts - 1])
            WHERE indrelid IN (TABLE failing) AND indisunique AND indimmediate AND indisvalid
                AND indexprs IS NULL AND indpred IS NULL
            GROUP BY 1, 2, 3 HAVING bool_and(attnotnull))
        SELECT DISTINCT ON (indrelid) format('ALTER TABLE %s REPLICA IDENTITY %s', indrelid::regclass,
            CASE WHEN indisprimary THEN 'DEFAULT' ELSE format('USING INDEX %I', relname) END)
        FROM keys JOIN pg_class ON oid = indexrelid
        -- Each column list has to contain the key, and the key the columns of each row filter.
        WHERE NOT EXISTS (
            SELECT FROM published JOIN pg_attribute ON attrelid = prrelid WHERE id = indrelid
                AND CASE WHEN attname = ANY (names) THEN attnum <> ALL (prattrs::int2[])
                    ELSE strpos(prqual::text, format(':varattno %s ', attnum)) > 0 END)
        ORDER BY indrelid, indisprimary DESC, indexrelid
    LOOP
        RAISE WARNING 'ottla capture keeps updates possible: %', fix;
        EXECUTE fix;
    END LOOP;
END
