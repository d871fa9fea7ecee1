#!/bin/sh
# A task handler in shell that counts the words of a text:
#
#   agentnode exec --queues words -- examples/any_language/word_count.sh
#   coord task submit --queue words --payload '{"text": "so many words"}'
#
# It reads the task as a JSON object from standard input, and writes the result to standard output.
# Exit code 65 fails the task permanently. Other failures are retried.
set -eu

task=$(cat)
text=$(printf '%s' "$task" | sed -n 's/.*"payload": {"text": "\([^"]*\)"}.*/\1/p')
if [ -z "$text" ]; then
    echo 'the payload must be {"text": "some words"}' >&2
    exit 65
fi
echo '@agentnode {"progress": 0.5}' >&2
printf '{"words": %d}\n' "$(printf '%s' "$text" | wc -w)"
