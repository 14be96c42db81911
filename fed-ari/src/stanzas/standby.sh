#!/bin/bash
# The loader of the standby configuration: FOLDER HOST PORT PARTS load|check. It becomes one line of the dialplan, so it
# has no single quote, and no dollar sign before a brace or a bracket.
# `load` succeeds if no part is left to load, and `check` if Asterisk accepts the probes of every file.
export host=$2 port=$3
# The requests hold secrets, so they are sent only if the port belongs to this account. Prints how many succeeded.
send() {
  grep -Eq ":$(printf %04X "$port") 0+:0000 0A( +[^ ]+){3} +$UID " /proc/net/tcp* || return
  exec 3<>"/dev/tcp/$host/$port" || return
  cat <&0 >&3 & grep -ac "HTTP/1.1 20" <&3
}
export -f send
test -r "$1" || exit 2
status=0
for file in "$1"/["$4"]-*.http; do
  test -e "$file" || continue
  test -r "$file" || exit 2
  # A request has six lines. With session_keep_alive=0, Asterisk answers only one on each connection.
  answered=$( (head -n 12 "$file" && tail -n 3 "$file") | send)
  test "0$answered" -gt 0 || exit 2
  test "$5" = load || continue
  SHELL=$BASH split -l $((answered > 1 ? 1000000000 : 6)) --filter="send || true" "$file" >/dev/null
  status=1
done
exit $status
