# The office that `fed-node dev` starts with. Its provider's address is reserved for documentation.

setting:
  emergency_numbers: "911"

user:
  alice: {name: Alice, numbers: ["1001"]}
  bob: {name: Bob, numbers: ["1002"]}
  carol: {name: Carol, numbers: ["1003"]}
  dave: {name: Dave, numbers: ["1004"]}
  erin: {name: Erin, numbers: ["1005"]}
  frank: {name: Frank, numbers: ["1006"]}

device:
  alice: {user: alice, password: alice}
  bob: {user: bob, password: bob}
  carol: {user: carol, password: carol}
  dave: {user: dave, password: dave}
  erin: {user: erin, password: erin}
  frank: {user: frank, password: frank}

voicemail:
  dave: {}
  erin: {}

feature-codes:
  default: {}

provider:
  example-carrier: {host: 192.0.2.10}

trunk:
  example-line: {provider: example-carrier, caller_id: "+12025550180", max_channels: 4}

outbound-route:
  example-emergency: {pattern: ["911"], trunk: [example-line]}
  example-national: {pattern: [1NXXNXXXXXX], prepend: "+", trunk: [example-line]}

group:
  front-desk: {number: ["6100"], member: [dave, erin], mailbox: dave}

queue:
  help-desk: {number: ["6200"], member: [erin, frank], max_wait: 120, mailbox: erin}

sound:
  example-greeting:
    audio: {file: greeting.wav}

menu:
  front-door:
    number: ["6300"]
    greeting: example-greeting
    key: ["1=group:front-desk", "2=queue:help-desk"]
    fallback: group:front-desk

schedule:
  opening-hours:
    number: ["6400"]
    hours: ["mon-fri/09:00-17:00"]
    time_zone: UTC
    open_to: menu:front-door
    closed_to: mailbox:dave

inbound-route:
  example-number: {did: ["+12025550180"], to: "schedule:opening-hours"}
