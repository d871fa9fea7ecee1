#!/bin/sh
# Publishes a text after an approval signal. The wait survives a worker crash, and the text is never
# published twice:
#
#   agentnode exec --dialogue --queues texts -- examples/any_language/publish.sh
#   coord task submit --queue texts --payload '"so many words"'
#   coord task signal t1 approval
#
# The task and each reply arrive as one line of JSON on standard input.
set -eu

ask() {
    printf '@agentnode %s\n' "$1" >&2
    read -r answer
    printf '%s\n' "$answer"
}

read -r task

# The script is stopped here, and runs again from the top when the signal arrives.
ask '{"wait": "approval"}' > /dev/null

answer=$(ask '{"once": "publish"}')
case $answer in
*'"run": true'*)
    length=$(printf '%s' "$task" | wc -c) # publish it here
    answer=$(ask "{\"once\": \"publish\", \"outcome\": {\"published\": $length}}")
    ;;
esac
case $answer in
*'"error"'*)
    printf '%s\n' "$answer" >&2
    exit 1
    ;;
esac
printf '%s\n' "$answer" | sed 's/.*"outcome": //; s/}$//'
