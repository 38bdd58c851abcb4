# shellcheck shell=bash
# Types the commands of the manual into shells, and compares their output with what it shows.

# The shells that get a command whose prompt names no host.
EVERY_HOST=()
declare -A keyboards statuses
# Adds options to the commands: a busy machine needs a longer timeout, and no one is here to confirm a plan.
UNATTENDED_OPTIONS='/--timeout/! s/mosaik groups /&--timeout 60s /; /--yes/! s/mosaik (restore|remove-member|retire) [^|<>#]*/& --yes /'

# open_shell NAME [COMMAND...]: starts a shell that keeps its variables and jobs. COMMAND enters a host.
open_shell() {
  local name=$1 pipes keyboard status
  pipes=$(mktemp -d)
  mkfifo "$pipes/keyboard" "$pipes/status"
  exec {keyboard}<>"$pipes/keyboard" {status}<>"$pipes/status"
  "${@:2}" bash <&"$keyboard" 3>&"$status" >>"/var/log/shell-$name.log" 2>&1 &
  keyboards[$name]=$keyboard
  statuses[$name]=$status
  : >>"/var/log/shell-$name.log"
}

# try_on NAME COMMAND: runs a command in a shell. Returns its status, and sets OUTPUT.
try_on() {
  local log=/var/log/shell-$1.log start status
  start=$(stat -c %s "$log")
  printf '{ %s\n} </dev/null 3>&-; echo $? >&3\n' "$2" >&"${keyboards[$1]}"
  read -r -t "$TIMEOUT" -u "${statuses[$1]}" status || status=hang
  OUTPUT=$(tail -c "+$((start + 1))" "$log")
  [ "$status" != hang ] || fail "\`$2\` did not end on $1 within $TIMEOUT s: $OUTPUT"
  return "$status"
}

# on NAME COMMAND [EXPECTED]: runs a command that has to succeed.
on() {
  local deadline=$((SECONDS + TIMEOUT))
  echo "$1\$ $2"
  try_on "$1" "$2" || fail "the command exited with $?: $OUTPUT"
  until [ -z "${3:-}" ] || [ "$OUTPUT" = "$3" ]; do
    # A file that a background job writes may still be incomplete.
    [[ $2 == "cat "* && $SECONDS -lt $deadline ]] || fail "expected \`$3\`, but the output was \`$OUTPUT\`"
    sleep 1
    try_on "$1" "$2"
  done
}

# code_of PAGE HEADING LANGUAGE: prints the code blocks between a heading and the next one.
code_of() {
  awk -v heading="$2" -v fence="\`\`\`$3" '
    /^```/ { is_code = !is_code; is_wanted = is_code && $0 == fence; next }
    !is_code && sub(/^#+ /, "") { is_section = $0 == heading }
    is_section && is_wanted' "$RELEASE/docs/$1"
}

# follow PAGE HEADING [SED_SCRIPT]: runs the commands of a section, after replacing its placeholders.
follow() {
  local lines at=0 prompt command expected hosts host
  mapfile -t lines < <(code_of "$1" "$2" console | sed -E "${3:-}" | sed -E "$UNATTENDED_OPTIONS")
  ((${#lines[@]} > 0)) || fail "$1 has no commands under \"$2\""
  while ((at < ${#lines[@]})); do
    prompt=${lines[at]%%\$ *}
    command=${lines[at]#*\$ }
    expected=
    while ((++at < ${#lines[@]})) && [[ ! ${lines[at]} =~ ^[a-z]?\$\  ]]; do
      expected+=${expected:+$'\n'}${lines[at]}
    done
    hosts=("${EVERY_HOST[@]}")
    [ -z "$prompt" ] || hosts=("$prompt")
    for host in "${hosts[@]}"; do on "$host" "$command" "$expected"; done
    after_command "$command"
  done
}
