-- Takes each table that has lost its replica identity out of the captures' publications.
DECLARE
    fix text;
BEGIN
    -- Dropping any object may cascade to a key.
    IF tg_tag !~ '^(DROP|ALTER TABLE|ALTER TYPE)' THEN RETURN; END IF;
    FOR fix IN
        SELECT format('ALTER PUBLICATION %I DROP TABLE ONLY %s', pubname, prrelid::regclass)
        FROM pg_publication p JOIN pg_publication_rel ON prpubid = p.oid JOIN pg_class c ON c.oid = prrelid
        WHERE starts_with(obj_description(p.oid, 'pg_publication'), 'ottla capture') AND relkind = 'r'
            AND CASE relreplident
                WHEN 'f' THEN EXISTS (
                    SELECT FROM pg_attribute WHERE attrelid = c.oid AND NOT attisdropped AND attgenerated = 'v')
                ELSE NOT EXISTS (
                    SELECT FROM pg_index WHERE indrelid = c.oid AND indimmediate AND indisvalid
                        AND CASE relreplident WHEN 'd' THEN indisprimary WHEN 'i' THEN indisreplident END)
            END
    LOOP
        BEGIN
            EXECUTE fix;
            RAISE WARNING 'ottla capture keeps updates possible: %', fix;
        -- The migration must not fail. The connector's next check tries again.
        EXCEPTION WHEN OTHERS THEN
            RAISE WARNING 'ottla capture could not run %: %', fix, SQLERRM;
        END;
    END LOOP;
END
