#!/bin/bash
# Claims the tasks under /queue/tasks/, and counts their words (docs/guides/coordination.md). `quoralctl lock` provides
# the lease, and stops the script before it can expire. Use a different lock name for each worker.
#
#   quoralctl lock /queue/workers/one -- ./queue_worker.sh
lease=${ETCD_LOCK_KEY##*/}

# Runs the transaction on stdin, and succeeds if its conditions held. Exits if the outcome is unknown.
commit() {
    response=$(quoralctl txn) || exit 1
    [[ $response == SUCCESS* ]]
}

while tasks=$(quoralctl get /queue/tasks/ --prefix --keys-only); do
    # Shuffle the first 50 tasks (two lines each), so that workers do not all compete for the first one.
    for task in $(head -n 100 <<<"$tasks" | shuf) $(tail -n +101 <<<"$tasks"); do
        name=${task##*/}
        commit <<END || continue
version("$task") > "0"
version("/queue/claims/$name") = "0"

put --lease=$lease /queue/claims/$name ""


END
        echo "started $name"
        words=$(quoralctl get "$task" --print-value-only | wc -w)
        sleep 0.3    # do the work here
        commit <<END && echo "done $name"
lease("/queue/claims/$name") = "$lease"

put /queue/results/$name $words
del $task
del /queue/claims/$name


END
        continue 2    # read the queue again
    done
    sleep 0.2
done
exit 1
