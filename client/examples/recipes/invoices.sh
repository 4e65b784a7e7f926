#!/bin/bash
# Issues invoice numbers while quoralctl holds a lock (docs/guides/coordination.md).
#
#   quoralctl lock invoices -- ./invoices.sh
echo "token $QUORAL_LOCK_TOKEN"
while last=$(quoralctl get /invoices/last --print-value-only); do
    quoralctl txn <<END | grep -q SUCCESS || exit 1
create("$ETCD_LOCK_KEY") = "$QUORAL_LOCK_TOKEN"

put /invoices/last $((last + 1))


END
    echo "invoice $((last + 1))"
    sleep 0.1
done
exit 1
