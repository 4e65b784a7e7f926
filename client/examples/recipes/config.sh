#!/bin/bash
# Usage: config.sh KEY FILE CHECK RELOAD
#
# Copies each value of KEY that passes CHECK to FILE, and runs RELOAD (docs/guides/subscribe.md). The file is still
# there if the program starts while the cluster is unreachable.
#
#   ./config.sh /config/app app.conf 'grep -qE ^workers=[0-9]+' 'systemctl reload app'
export key=$1 file=$2 check=$3 reload=$4

load() {
    flock 9    # a child of an earlier, killed run may still be loading
    until quoralctl get "$key" --print-value-only >"$file.new"; do
        sleep 1
    done
    if $check "$file.new"; then
        mv "$file.new" "$file" && $reload 9>&-
    else
        echo "$key rejected"
    fi
}
export -f load

# Note the revision before the first load, so that the watch misses no change.
fields=$(quoralctl get "$key" -w fields) || exit 1
revision=$(sed -n 's/^"Revision" : //p' <<<"$fields")
load 9>"$file.lock"
exec quoralctl watch "$key" --rev=$((revision + 1)) -- bash -c 'load 9>"$file.lock" || true'
