-- Asterisk ignores columns that it does not know, and applies the others from left to right. Further columns are added
-- on demand. NULL leaves an attribute at its default, and one space makes it empty.
CREATE TABLE auth (id TEXT PRIMARY KEY, fed_owner TEXT);
CREATE TABLE aor (
  id TEXT PRIMARY KEY, fed_owner TEXT, fed_qualify, max_contacts, contact, mailboxes, outbound_proxy, qualify_timeout,
  authenticate_qualify, qualify_2xx_only
);
CREATE TABLE endpoint (
  id TEXT PRIMARY KEY, fed_owner TEXT, aors, auth, context, callerid, identify_by, mailboxes, aggregate_mwi,
  mwi_subscribe_replaces_unsolicited, acl, deny, permit, contact_acl, contact_deny, contact_permit
);
CREATE INDEX auth_owner ON auth (fed_owner);
CREATE INDEX aor_owner ON aor (fed_owner);
CREATE INDEX endpoint_owner ON endpoint (fed_owner);

-- The peers of chan_sip and chan_iax2, with the columns that Asterisk searches or whose order matters.
CREATE TABLE sip_peer (
  id TEXT PRIMARY KEY, fed_owner TEXT, name TEXT UNIQUE, type, host, ipaddr, port, callbackextension, insecure, deny,
  permit, contactdeny, contactpermit
);
CREATE TABLE iax_peer (
  id TEXT PRIMARY KEY, fed_owner TEXT, name TEXT UNIQUE, type, host, ipaddr, port, regseconds, deny, permit
);
CREATE INDEX sip_peer_owner ON sip_peer (fed_owner);
CREATE INDEX sip_peer_host ON sip_peer (host, port);
CREATE INDEX sip_peer_ipaddr ON sip_peer (ipaddr);
CREATE INDEX iax_peer_owner ON iax_peer (fed_owner);
CREATE INDEX iax_peer_ipaddr ON iax_peer (ipaddr);

-- The aors in use on this server. Asterisk lists only these and their endpoints.
--
-- A listing cannot hold NULL, so its views have few columns and must not answer a lookup by id. `listed` is therefore
-- the id followed by NUL: equal to no id in SQL, but the same string in C. Asterisk sorts descending ids in linear time.
CREATE TABLE tracked (listed TEXT, id TEXT UNIQUE, fresh INTEGER, PRIMARY KEY (listed DESC)) WITHOUT ROWID;
CREATE INDEX tracked_fresh ON tracked (fresh, listed DESC);

-- Asterisk lists endpoints whenever it starts to track an aor. Meanwhile it gets only the fresh ones.
CREATE VIEW endpoint_listed AS
SELECT listed AS id, aors, auth, context, callerid, identify_by, trim(coalesce(mailboxes, '')) AS mailboxes,
  coalesce(aggregate_mwi, 'yes') AS aggregate_mwi,
  coalesce(mwi_subscribe_replaces_unsolicited, 'no') AS mwi_subscribe_replaces_unsolicited
FROM tracked CROSS JOIN endpoint USING (id)
WHERE fresh = (SELECT max(fresh) FROM tracked);

CREATE VIEW aor_listed AS
SELECT listed AS id, max_contacts, coalesce(contact, '') AS contact, trim(outbound_proxy) AS outbound_proxy,
  fed_qualify AS qualify_frequency, coalesce(qualify_timeout, 3) AS qualify_timeout,
  coalesce(authenticate_qualify, 'no') AS authenticate_qualify, coalesce(qualify_2xx_only, 'no') AS qualify_2xx_only
FROM tracked CROSS JOIN aor USING (id);

-- A qualified contact would make Asterisk track the aor before its endpoint is listed, and so without events.
CREATE VIEW aor_any AS
SELECT *, CASE WHEN id IN (SELECT id FROM tracked) THEN fed_qualify END AS qualify_frequency FROM aor;

-- The canary. No request can use it: no identify matches it, and its auth does not exist.
INSERT INTO endpoint (id, aors, auth, context, identify_by)
VALUES ('fed-realtime', 'fed-realtime', 'fed-realtime', 'fed-no-messages', 'ip');
INSERT INTO aor (id, max_contacts, fed_qualify) VALUES ('fed-realtime', '0', '0');
INSERT INTO tracked VALUES ('fed-realtime' || char(0), 'fed-realtime', 0);

PRAGMA user_version = 1;
