# yaml-language-server: $schema=config.schema.json
# An office with three users, one trunk and a DID that rings through a menu.
# Put a recording named welcome.wav beside this file, and set the environment variables that it names.

x-mailbox: &mailbox
  max_messages: 50

setting:
  emergency_numbers: "911"
  qualify_frequency: 25
  trunk_media: auto

user:
  alice: {name: Alice, numbers: ["1001"]}
  bob: {name: Bob, numbers: ["1002"]}
  carol: {name: Carol, numbers: ["1003"]}

device:
  alice: {user: alice, password: {env: ALICE_PASSWORD}}
  bob: {user: bob, password: {env: BOB_PASSWORD}}
  carol: {user: carol, password: {env: CAROL_PASSWORD}}

voicemail:
  alice: {<<: *mailbox, pin: {env: ALICE_PIN}}
  bob: {<<: *mailbox, pin: {env: BOB_PIN}}
  carol: {<<: *mailbox, pin: {env: CAROL_PIN}}

feature-codes:
  default: {}

provider:
  carrier:
    host: sip.example.com

trunk:
  main:
    provider: carrier
    username: "5550100"
    password: {env: TRUNK_PASSWORD}
    register: true
    caller_id: "+12025550100"
    max_channels: 4

outbound-route:
  emergency: {pattern: ["911"], trunk: [main]}
  national: {pattern: [1NXXNXXXXXX], prepend: "+", trunk: [main]}

sound:
  welcome:
    audio: {file: welcome.wav}

queue:
  support:
    number: ["600"]
    member: [bob, carol]
    max_wait: 120
    mailbox: bob

menu:
  main:
    number: ["700"]
    greeting: welcome
    key: ["1=alice", "2=queue:support"]
    fallback: queue:support

schedule:
  hours:
    number: ["800"]
    hours: ["mon-fri/09:00-17:00"]
    holiday: ["12-25"]
    time_zone: America/New_York
    open_to: menu:main
    closed_to: mailbox:alice

inbound-route:
  office:
    did: ["+12025550100"]
    to: schedule:hours
