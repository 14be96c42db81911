SELECT node, started, call_id, is_open, part FROM cdr_accounts
UNION ALL
SELECT node, call_started, call_id, 0, json_array(
    id, is_origin, started, answered, ended, disposition, caller_number, caller_name, caller_device, dialled,
    callee_device, direction, trunk, context IS 'fed-reconnect' AND extension IS 'join' AND disposition = 'ANSWERED',
    call_outcome
) || '' FROM cdr
