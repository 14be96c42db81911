-- Grouping by call_started lets SQLite pass a condition on it to the nodes.
SELECT call_started, call_id,
    coalesce(min(direction), 'internal'),
    json_group_array(trunk ORDER BY direction, answered IS NULL, started DESC) FILTER (WHERE trunk IS NOT NULL) ->> 0,
    json_group_array(caller_number ORDER BY is_origin DESC, started, dialled IS NULL, id) ->> 0,
    json_group_array(caller_name ORDER BY is_origin DESC, started, dialled IS NULL, id) ->> 0,
    json_group_array(caller_device ORDER BY is_origin DESC, started, dialled IS NULL, id) ->> 0,
    json_group_array(dialled ORDER BY is_origin DESC, started, dialled IS NULL, id) ->> 0,
    json_group_array(callee_device ORDER BY answered, id)
        FILTER (WHERE disposition = 'ANSWERED' AND callee_device IS NOT NULL) ->> 0,
    iif(count(answered), 'ANSWERED', json_group_array(disposition ORDER BY is_origin DESC, ended DESC, id DESC) ->> 0),
    min(answered),
    max(ended),
    coalesce(max(ended) - min(answered), 0),
    count(*),
    max(context IS 'fed-reconnect' AND extension IS 'join' AND disposition = 'ANSWERED'),
    json_group_array(call_outcome ORDER BY instr('failed missed abandoned voicemail answered', call_outcome) DESC) ->> 0
FROM cdr
GROUP BY call_started, call_id
