-- A node of an earlier release lacks call_events and is then asked for nothing more, so that table comes last.
SELECT json_object('Part', json_array(node, is_open, part)) FROM cdr_parts WHERE call_id = ?1
UNION ALL
SELECT json_object('Leg', json_array(node, coalesce(device, peer, channel), received, lost, jitter_ms, coalesce(rtt_ms, 0)))
FROM cdr_legs WHERE call_id = ?1
UNION ALL
SELECT json_object('Recording', id) FROM recordings WHERE call_id = ?1
UNION ALL
SELECT json_object('Event', json_object(
    'node', node, 'id', id, 'at_ms', at_ms, 'kind', event, 'channel', channel, 'detail', coalesce(detail, ''),
    'seconds', seconds, 'outcome', outcome,
    'party', json_patch('{}', json_object('user', user, 'device', device, 'trunk', trunk, 'number', number, 'name', name,
        'is_mobile', json(iif(is_mobile, 'true', 'false'))))
)) FROM call_events WHERE call_id = ?1
