-- Refuses DROP INDEX CONCURRENTLY of a captured table's replica identity.
DECLARE
    words name[];
    kept record;
BEGIN
    -- Before a command, only its text names the index. This splits it into names and dots.
    words := ARRAY(
        SELECT CASE token[1] WHEN '.' THEN '.' ELSE (parse_ident(token[1]))[1] END
        FROM regexp_matches(current_query(), format('--[^%s]*', chr(10) || chr(13))
            || '|/[*](?:[^*]|[*]+[^*/])*[*]+/'
            || '|([.]|"(?:[^"]|"")+"|(?:[A-Za-z_]|[^[:ascii:]])(?:[A-Za-z0-9_$]|[^[:ascii:]])*)', 'g') token
        WHERE token[1] IS NOT NULL);
    IF 'concurrently' <> ALL (words) THEN RETURN; END IF;
    SELECT indexrelid::regclass AS index, indrelid::regclass AS owner INTO kept
    FROM pg_publication p JOIN pg_publication_rel ON prpubid = p.oid
    JOIN pg_index ON indrelid = prrelid AND indisreplident
    JOIN pg_class c ON c.oid = indexrelid JOIN pg_namespace n ON n.oid = relnamespace
    WHERE starts_with(obj_description(p.oid, 'pg_publication'), 'ottla capture')
        -- A name with Unicode escapes may be that of any index.
        AND (current_query() ~* 'u&"' OR EXISTS (
            SELECT FROM unnest(array_positions(words, relname)) place
            WHERE words[place - 1] <> '.' OR words[place - 2] = nspname));
    IF FOUND THEN
        RAISE 'ottla capture: updates of % would fail while its replica identity % is dropped concurrently',
            kept.owner, kept.index
        USING ERRCODE = 'object_in_use', HINT = 'Give the table another REPLICA IDENTITY first, or omit '
            || 'CONCURRENTLY. If you mean another index, name its schema.';
    END IF;
END
