# Run the steps of .ci/run and .ci/full. A failed step does not stop the others, and `report` lists all results.

STEPS=$(mktemp -d)
step_names=()
declare -A step_processes

clean_up() {
  local process
  for process in $(jobs -p); do
    kill -- "-$process" 2>/dev/null
  done
  rm -rf "$STEPS"
}
trap clean_up EXIT
trap 'exit 130' INT

as_minutes() {
  printf '%d:%02d' $(($1 / 60)) $(($1 % 60))
}

# Run a command until its first error. A file records the result, because bash forgets an exit status when it reuses the process ID.
record() {
  local name=$1 began=$SECONDS result=passed
  # This must not be part of a condition, in which bash ignores `set -e`.
  (set -e; "${@:2}")
  [ $? = 0 ] || result=FAILED
  echo "$result $(as_minutes $((SECONDS - began)))" >"$STEPS/$name.result"
}

heading() {
  printf '\n== %s %s\n' "$(as_minutes $SECONDS)" "$1"
}

# `step NAME COMMAND...` runs a step.
step() {
  step_names+=("$1")
  heading "$1"
  record "$@"
}

# `start NAME COMMAND...` runs a step in the background, in a process group of its own.
start() {
  step_names+=("$1")
  set -m
  record "$@" </dev/null >"$STEPS/$1.log" 2>&1 &
  set +m
  step_processes[$1]=$!
}

has_passed() {
  grep -qs ^passed "$STEPS/$1.result"
}

# `finish NAME` waits for a background step. It prints the end of its output, or all of it after a failure.
finish() {
  wait "${step_processes[$1]}"
  unset "step_processes[$1]"
  heading "$1"
  if has_passed "$1"; then
    tail -n 3 "$STEPS/$1.log"
  else
    cat "$STEPS/$1.log"
  fi
}

# Wait for all steps, print the result and the time of each, and exit with 1 if one has failed.
report() {
  local name result duration status=0
  for name in "${!step_processes[@]}"; do
    finish "$name"
  done
  heading "results"
  for name in "${step_names[@]}"; do
    read -r result duration <"$STEPS/$name.result" || { result=FAILED; duration="?"; }
    printf '%-6s %6s  %s\n' "$result" "$duration" "$name"
    has_passed "$name" || status=1
  done
  exit $status
}
