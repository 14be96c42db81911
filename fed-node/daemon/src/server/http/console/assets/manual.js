// Which page of the manual explains each page of the console. The node serves the manual at /manual/.

/** @type {Record<string, string[]>} The console's pages and record kinds, by the manual's page. */
const TOPICS = {
  "administration/configuration-as-code.md": ["files"],
  "administration/dns-and-drains.md": ["domain", "assignment"],
  "administration/findings.md": ["live"],
  "administration/floating-addresses.md": ["floating-address"],
  "administration/operations.md": ["servers", "events"],
  "administration/troubleshooting.md": ["route"],
  "getting-started/users-and-devices.md": ["users", "user", "device"],
  "integration/call-events.md": ["calls", "history"],
  "integration/sql.md": ["sql"],
  "reference/settings.md": ["settings"],
  "security/bans.md": ["ban", "ban-policy"],
  "security/security.md": ["audit"],
  "telephony/conference-rooms.md": ["room"],
  "telephony/feature-codes.md": ["feature-codes"],
  "telephony/groups.md": ["group", "page-group"],
  "telephony/homes.md": ["home"],
  "telephony/menus.md": ["flow", "menu", "schedule"],
  "telephony/other-services.md": ["mobile", "blocklist"],
  "telephony/phones.md": ["provisioning", "phone", "desk-login"],
  "telephony/pickup-and-parking.md": ["pickup-group", "parking-lot"],
  "telephony/profiles.md": ["profile"],
  "telephony/queues.md": ["queue"],
  "telephony/recording.md": ["recording-policy"],
  "telephony/service-classes.md": ["class"],
  "telephony/sites.md": ["site", "location"],
  "telephony/sounds.md": ["sound", "music"],
  "telephony/trunks.md": ["provider", "trunk", "outbound-route", "inbound-route"],
  "telephony/voicemail.md": ["voicemail", "smtp"],
};

/** @param {string} address Such as `#/records/queue/support`. */
export function manualPageOf(address) {
  const [, page, kind] = address.split("?")[0].split("/");
  const topic = page === "records" ? kind : page;
  return Object.keys(TOPICS).find((path) => TOPICS[path].includes(topic)) ?? "getting-started/console.md";
}
