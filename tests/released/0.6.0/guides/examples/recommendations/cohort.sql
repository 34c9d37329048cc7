-- Selects the cohort of a month: 80 % of all users, by a hash of user and month. The data has no regions, so the region
-- is computed from the user id.
WITH lines AS (SELECT split(value, '::') AS field FROM text.`${hivevar:ratings}`)
SELECT DISTINCT
    CAST(field[0] AS INT) AS user,
    element_at(array('amer', 'apac', 'emea'), CAST(pmod(CAST(field[0] AS INT), 3) + 1 AS INT)) AS region
FROM lines
WHERE pmod(xxhash64(field[0], '${hivevar:cohort}'), 5) < 4
ORDER BY user;
