-- One COPY of 2 GiB into an existing table. The first scan after it waits for any work that is left.
CREATE TABLE loaded (id bigint PRIMARY KEY, payload text);
\cd :data
COPY (
    SELECT i, repeat(md5(i || 'a') || md5(i || 'b') || md5(i || 'c'), 5) FROM generate_series(1, 4400000 / :shrink) i
) TO STDOUT \g rows

-- once: copy-until-commit
\cd :data
\copy loaded FROM rows
-- once: first-count
SELECT count(*) FROM loaded;
