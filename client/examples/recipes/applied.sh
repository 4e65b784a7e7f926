#!/bin/sh
# Reports the revision of the configuration that it has applied (docs/guides/subscribe.md).
#
#   quoralctl service run --name resize --addr tcp://10.0.0.7:5555 --follow /config/ -- ./applied.sh
while true; do
    if config=$(quoralctl get /config/resize -w fields); then
        echo "$config" > resize.conf    # apply the configuration here
        echo "$config" | sed -n 's/^"Revision" : //p' > "$QUORAL_APPLIED"
    fi
    sleep 5
done
