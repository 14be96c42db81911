CASE
    WHEN disposition IN ('NO ANSWER', 'BUSY') THEN 'missed'
    WHEN disposition != 'ANSWERED' THEN 'failed'
    WHEN callee_channel GLOB '*/fed-node-*' OR callee_channel GLOB 'Local/*' THEN 'missed'
    WHEN callee_channel IS NULL AND context = 'fed-voicemail' THEN 'voicemail'
    WHEN callee_channel IS NULL AND application = 'Queue' THEN 'abandoned'
    ELSE 'answered'
END
