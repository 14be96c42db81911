iif(disposition = 'ANSWERED' AND callee_device IS NOT NULL, 'answered', (
    SELECT e.outcome FROM call_events e WHERE e.call_id = cdr.call_id AND e.outcome IS NOT NULL
    ORDER BY instr('failed missed abandoned voicemail answered', e.outcome) DESC LIMIT 1
))
