/* quoral.h: libquoral, the client library of Quoral over ZeroMQ (docs/reference/libquoral.md).
 *
 * Calls with an answer, caches that equal the store at a revision, leases that keep themselves alive, services that
 * stay registered and are discovered. Programs include this header, which has one below quoral/ for each topic.
 *
 * THREADS. A client has one background thread of its own. Every function may be called from any thread, except that a
 * `_destroy` must not run beside other uses of the same object. Callbacks run on the background thread, one at a time
 * and in order, without a lock held: they may use any function but those that wait for the background thread itself
 * (quoral_client_login, quoral_put … quoral_call, quoral_…_wait, quoral_client_destroy), which then fail at once with
 * QUORAL_FAILED_PRECONDITION (or false); and while one runs, nothing else of this client goes on, so they should be
 * short. The first may come before the object's `_new` has returned: callbacks are given the object.
 *
 * FORK. A child process needs a client of its own. Functions treat an inherited client or object as they treat NULL,
 * except that the code is QUORAL_FAILED_PRECONDITION and quoral_error gives the reason. A `_destroy` only sets the
 * pointer to NULL, so it does not affect the parent.
 *
 * OWNERSHIP. What a function returns as a pointer without const is the caller's, to be given to the `_destroy` of its
 * type, which takes the address of the pointer, sets it to NULL and accepts NULL. Arguments are copied, and borrowed
 * only for the call. Objects made from a client are destroyed before it.
 *
 * ERRORS. Whatever can fail by itself says so in a quoral_result_t, with the codes of gRPC and the server's text. Wrong
 * arguments are errors as well: a name with a slash; NULL where nothing else is said, so also the object that a `_new`
 * has refused to make. Results then have QUORAL_INVALID_ARGUMENT; other functions return NULL, false, 0, "" or what
 * stands with them, and those that return nothing do nothing. Why a `_new` has returned NULL quoral_error says. When
 * memory is exhausted, the program is aborted. */
#pragma once

#include "quoral/result.h"
#include "quoral/client.h"
#include "quoral/calls.h"
#include "quoral/async.h"
#include "quoral/scan.h"
#include "quoral/cache.h"
#include "quoral/watch.h"
#include "quoral/lease.h"
#include "quoral/lock.h"
#include "quoral/service.h"
#include "quoral/shards.h"
#include "quoral/discovery.h"
#include "quoral/pool.h"
#include "quoral/sockets.h"
#include "quoral/worker.h"
