-- Format 1 of the call record store. Later formats only add to it.
BEGIN IMMEDIATE;
CREATE TABLE cdr (
    started INTEGER NOT NULL,
    id INTEGER PRIMARY KEY AUTOINCREMENT,
    call_id TEXT NOT NULL,
    is_origin INTEGER,
    answered INTEGER,
    ended INTEGER,
    duration INTEGER,
    billsec INTEGER,
    disposition TEXT,
    caller_number TEXT,
    caller_name TEXT,
    caller_device TEXT,
    dialled TEXT,
    callee_device TEXT,
    context TEXT,
    extension TEXT,
    application TEXT,
    channel TEXT,
    callee_channel TEXT,
    channel_id TEXT,
    account_code TEXT,
    user_field TEXT
);
CREATE INDEX cdr_started ON cdr (started);
CREATE INDEX cdr_call_id ON cdr (call_id);
-- Calls from other servers: the id that each would have had here, and the one that it brought.
CREATE TABLE arrivals (local_id TEXT PRIMARY KEY, call_id TEXT NOT NULL, arrived INTEGER NOT NULL) WITHOUT ROWID;
CREATE INDEX arrivals_arrived ON arrivals (arrived);
PRAGMA user_version = 1;
COMMIT;
