-- The caller is the channel that began the call, or after a transfer the oldest party. The callee is the party that
-- answered or rings; without one, the far end of a leg between servers.
WITH legs AS MATERIALIZED (
    SELECT node, id, name, call_id, device, state, started, duration, dialled, caller_number, caller_name,
        kind IN ('device', 'other') AS is_party,
        row_number() OVER by_age AS position,
        first_value(node) OVER by_age AS first_node
    FROM channels
    WINDOW by_age AS (PARTITION BY call_id ORDER BY kind IN ('node', 'local'), is_origin DESC, duration DESC, id)
), callees AS MATERIALIZED (
    SELECT *, row_number() OVER (PARTITION BY call_id ORDER BY is_party DESC, state = 'Up' DESC, position) AS choice
    FROM legs
    WHERE position > 1 AND (is_party OR node != first_node)
), totals AS (
    SELECT call_id, json_group_array(DISTINCT node ORDER BY node) AS nodes, count(*) AS legs FROM legs GROUP BY call_id
)
SELECT a.call_id, iif(a.state = 'Up', 'up', 'ringing'), a.started, a.duration, a.dialled,
    a.caller_number, a.caller_name, a.device, a.node,
    CAST(iif(b.is_party, b.caller_number, a.dialled) AS TEXT), iif(b.is_party, b.caller_name, NULL), b.device, b.node,
    a.name, a.id, totals.nodes, totals.legs
FROM legs a
JOIN totals ON totals.call_id = a.call_id
LEFT JOIN callees b ON b.call_id = a.call_id AND b.choice = 1
WHERE a.position = 1
