-- Added to format 1, whose first readers ignore these tables. They are created whenever the store is opened.
CREATE TABLE IF NOT EXISTS queue_calls (
    started INTEGER NOT NULL,
    id INTEGER PRIMARY KEY AUTOINCREMENT,
    call_id TEXT NOT NULL,
    channel_id TEXT NOT NULL,
    queue TEXT NOT NULL,
    caller_number TEXT,
    outcome TEXT NOT NULL,
    agent TEXT,
    wait INTEGER,
    talk INTEGER,
    UNIQUE (started, channel_id, queue)
);
CREATE TABLE IF NOT EXISTS cdr_legs (
    started INTEGER NOT NULL,
    id INTEGER PRIMARY KEY AUTOINCREMENT,
    call_id TEXT NOT NULL,
    channel TEXT,
    device TEXT,
    peer TEXT,
    received INTEGER,
    lost INTEGER,
    sent INTEGER,
    sent_lost INTEGER,
    jitter_ms INTEGER,
    rtt_ms INTEGER
);
CREATE INDEX IF NOT EXISTS cdr_legs_started ON cdr_legs (started);
CREATE INDEX IF NOT EXISTS cdr_legs_call_id ON cdr_legs (call_id);
CREATE TABLE IF NOT EXISTS call_events (
    started INTEGER NOT NULL,
    id INTEGER PRIMARY KEY AUTOINCREMENT,
    call_id TEXT NOT NULL,
    at_ms INTEGER NOT NULL,
    event TEXT NOT NULL,
    channel TEXT,
    user TEXT,
    device TEXT,
    trunk TEXT,
    number TEXT,
    name TEXT,
    is_mobile INTEGER,
    detail TEXT,
    seconds INTEGER,
    outcome TEXT
);
CREATE INDEX IF NOT EXISTS call_events_started ON call_events (started);
CREATE INDEX IF NOT EXISTS call_events_call_id ON call_events (call_id);
CREATE TABLE IF NOT EXISTS cdr_accounts (
    started INTEGER NOT NULL,
    id INTEGER PRIMARY KEY AUTOINCREMENT,
    call_id TEXT NOT NULL,
    is_open INTEGER NOT NULL,
    is_whole INTEGER NOT NULL,
    direction TEXT,
    trunk TEXT,
    caller_number TEXT,
    caller_name TEXT,
    caller_device TEXT,
    dialled TEXT,
    callee_device TEXT,
    talk_seconds INTEGER,
    call_outcome TEXT,
    part TEXT NOT NULL
);
CREATE INDEX IF NOT EXISTS cdr_accounts_started ON cdr_accounts (started);
CREATE INDEX IF NOT EXISTS cdr_accounts_call_id ON cdr_accounts (call_id);
CREATE INDEX IF NOT EXISTS cdr_accounts_open ON cdr_accounts (id) WHERE is_open;
