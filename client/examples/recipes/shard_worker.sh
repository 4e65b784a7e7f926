#!/bin/bash
# Writes a key for each shard that it owns (docs/guides/coordination.md). Run it with `quoralctl service run --shards`,
# which shares three files with it. Each line has the form SHARD TOKEN.
#
#   $QUORAL_SHARDS           the shards that the program owns
#   $QUORAL_SHARDS.release   the shards that it must finish and release
#   $QUORAL_SHARDS.done      the shards that it has released; the program appends to this file
#
# SIGURG announces a change. Be careful with --shards-signal HUP: the built-in SIGHUP handlers of bash, Go and Java
# exit. A wrapper script must start the program with `exec`, or the signal does not reach it.
trap 'changed=1' URG
while true; do
    changed=
    # Confirm releases first, while no work is in progress. Only then read the list.
    cat "$QUORAL_SHARDS.release" >> "$QUORAL_SHARDS.done"
    while read -r shard token; do
        quoralctl txn <<END
create("/shards/resize/$shard") = "$token"

put /resized/$shard $(date +%s)


END
    done < "$QUORAL_SHARDS"
    if [ -z "$changed" ]; then
        sleep 5 &
        wait $!    # the signal interrupts this wait
    fi
done
