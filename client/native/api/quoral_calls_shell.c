#include <assert.h>

#include "client/native/api/client_pending_shell.h"
#include "client/native/api/client_shell.h"
#include "client/native/connection/client_expiry.h"
#include "messages/field_numbers.h"

/* ---- what is asked ---- */

static client_call_spec_t ask_put(quoral_bytes_t key, quoral_bytes_t value,
                                  const quoral_put_options_t *options)
{
    client_call_spec_t question = {.kind = CLIENT_ANSWER_PUT,
                                   .method = "etcdserverpb.KV/Put",
                                   .timeout_ms = options ? options->timeout_ms : 0};
    client_request_put(&question.body, key, value, options);
    return question;
}

static client_call_spec_t ask_get(quoral_bytes_t key, const quoral_get_options_t *options)
{
    client_call_spec_t question = {.kind = CLIENT_ANSWER_RANGE,
                                   .method = "etcdserverpb.KV/Range",
                                   .is_read = true,
                                   .timeout_ms = options ? options->timeout_ms : 0};
    client_request_get(&question.body, key, options);
    return question;
}

static client_call_spec_t ask_delete(quoral_bytes_t key, const quoral_delete_options_t *options)
{
    client_call_spec_t question = {.kind = CLIENT_ANSWER_DELETE,
                                   .method = "etcdserverpb.KV/DeleteRange",
                                   .timeout_ms = options ? options->timeout_ms : 0};
    client_request_delete(&question.body, key, options);
    return question;
}

static client_call_spec_t ask_txn(const quoral_txn_t *txn, uint32_t timeout_ms)
{
    client_call_spec_t question = {
        .kind = CLIENT_ANSWER_TXN, .method = "etcdserverpb.KV/Txn", .timeout_ms = timeout_ms};
    slice_t request = client_request_txn(txn);
    buf_append(&question.body, request.data, request.len);
    question.slots = client_request_txn_slots(txn, &question.slots_n);
    return question;
}

static client_call_spec_t ask_any(const char *method, quoral_bytes_t body, bool is_read,
                                  uint32_t timeout_ms)
{
    client_call_spec_t question = {.kind = CLIENT_ANSWER_OTHER,
                                   .method = method,
                                   .is_read = is_read,
                                   .timeout_ms = timeout_ms};
    buf_append(&question.body, body.data, body.len);
    return question;
}

/* ---- what cannot be asked: why; NULL: it can ---- */

static const char *check_bytes(quoral_bytes_t key, quoral_bytes_t value)
{
    return is_missing(key) || is_missing(value)
               ? "quoral: an argument is NULL but has a nonzero length"
               : NULL;
}

static const char *check_method(const char *method, quoral_bytes_t body)
{
    bool is_one = method && method[0] && strlen(method) <= NATIVE_METHOD_BYTES_MAX;
    return is_one ? check_bytes(body, quoral_str("")) : "quoral: the method name is invalid";
}

/* ---- calls that wait ---- */

/* NULL: the call may begin. */
static quoral_result_t *refuse(const quoral_client_t *client, const char *error)
{
    if (!client) {
        return client_refused_call(CLIENT_MISSING_CLIENT);
    }
    if (client_is_inherited(client)) {
        return client_inherited_call();
    }
    if (error) {
        return client_result_refused(error);
    }
    if (client_is_own_thread(client)) {
        return client_result_failed(
            QUORAL_FAILED_PRECONDITION,
            slice_str("quoral: a blocking call cannot be made from a callback"), false);
    }
    return NULL;
}

quoral_result_t *quoral_put(quoral_client_t *client, quoral_bytes_t key, quoral_bytes_t value,
                            const quoral_put_options_t *options)
{
    quoral_result_t *refusal = refuse(client, check_bytes(key, value));
    if (refusal) {
        return refusal;
    }
    client_call_spec_t question = ask_put(key, value, options);
    return client_pending_wait(client, &question);
}

quoral_result_t *quoral_put_ttl(quoral_client_t *client, quoral_bytes_t key, quoral_bytes_t value,
                                int64_t ttl_s, const quoral_put_options_t *options)
{
    const char *error = client_request_ttl_error(ttl_s, options);
    quoral_result_t *refusal = refuse(client, error ? error : check_bytes(key, value));
    if (refusal) {
        return refusal;
    }
    client_call_spec_t question = ask_put(key, value, options);
    client_request_lease_slot(&question.body);
    question.slots = &(client_lease_slot_t){question.body.len, ttl_s};
    question.slots_n = 1;
    return client_pending_wait(client, &question);
}

quoral_result_t *quoral_get(quoral_client_t *client, quoral_bytes_t key,
                            const quoral_get_options_t *options)
{
    quoral_result_t *refusal = refuse(client, check_bytes(key, quoral_str("")));
    if (refusal) {
        return refusal;
    }
    client_call_spec_t question = ask_get(key, options);
    return client_pending_wait(client, &question);
}

quoral_result_t *quoral_delete(quoral_client_t *client, quoral_bytes_t key,
                               const quoral_delete_options_t *options)
{
    quoral_result_t *refusal = refuse(client, check_bytes(key, quoral_str("")));
    if (refusal) {
        return refusal;
    }
    client_call_spec_t question = ask_delete(key, options);
    return client_pending_wait(client, &question);
}

quoral_result_t *quoral_commit(quoral_client_t *client, const quoral_txn_t *txn,
                               uint32_t timeout_ms)
{
    quoral_result_t *refusal = refuse(client, client_request_txn_error(txn));
    if (refusal) {
        return refusal;
    }
    client_call_spec_t question = ask_txn(txn, timeout_ms);
    return client_pending_wait(client, &question);
}

static void set_login(quoral_client_t *client, const buf_t *request, client_login_outcome_t outcome)
{
    pthread_mutex_lock(&client->lock);
    client_session_login(client->session, buf_slice(request), outcome);
    client_expiry_forget(client->session);
    client_wake(client);
    pthread_mutex_unlock(&client->lock);
}

quoral_result_t *quoral_client_login(quoral_client_t *client, const char *user,
                                     const char *password)
{
    quoral_result_t *refusal =
        refuse(client, user && password ? NULL : "quoral: user or password is missing");
    if (refusal) {
        return refusal;
    }
    assert(user && password);
    buf_t request = {0};
    buf_field_bytes(&request, PB_AUTHENTICATE_REQUEST_NAME, slice_str(user));
    buf_field_bytes(&request, PB_AUTHENTICATE_REQUEST_PASSWORD, slice_str(password));
    client_call_spec_t question =
        ask_any("etcdserverpb.Auth/Authenticate",
                (quoral_bytes_t){.data = request.data, .len = request.len}, true, 0);
    set_login(client, &request,
              LOGIN_PENDING); /* the session may be another one when the answer comes */
    quoral_result_t *result = client_pending_wait(client, &question);
    if (quoral_result_code(result) == QUORAL_INVALID_ARGUMENT) {
        set_login(client, &request, LOGIN_REJECTED);
    } else if (quoral_result_is_ok(result) ||
               quoral_result_code(result) == QUORAL_FAILED_PRECONDITION) {
        set_login(client, &request, LOGIN_ACCEPTED);
    }
    explicit_bzero(request.data, request.len);
    buf_deinit(&request);
    return result;
}

quoral_result_t *quoral_call(quoral_client_t *client, const char *method, quoral_bytes_t body,
                             bool is_read, uint32_t timeout_ms)
{
    quoral_result_t *refusal = refuse(client, check_method(method, body));
    if (refusal) {
        return refusal;
    }
    client_call_spec_t question = ask_any(method, body, is_read, timeout_ms);
    return client_pending_wait(client, &question);
}

/* ---- calls that do not ---- */

/* True: the call cannot begin, and quoral_error says why. */
static bool rejects(const quoral_client_t *client, const char *error, const quoral_reply_t *reply)
{
    if (!client) {
        client_refuse_no_client();
        return true;
    }
    bool is_one = reply && (reply->on_result != NULL) != (reply->queue != NULL);
    if (error) {
        client_refuse("%s", error + strlen("quoral: "));
    } else if (!is_one) {
        client_refuse("a reply needs exactly one of on_result and queue");
    }
    return error || !is_one;
}

quoral_code_t quoral_put_async(quoral_client_t *client, quoral_bytes_t key, quoral_bytes_t value,
                               const quoral_put_options_t *options, const quoral_reply_t *reply)
{
    if (rejects(client, check_bytes(key, value), reply)) {
        return QUORAL_INVALID_ARGUMENT;
    }
    client_call_spec_t question = ask_put(key, value, options);
    return client_pending_begin(client, &question, reply);
}

quoral_code_t quoral_put_ttl_async(quoral_client_t *client, quoral_bytes_t key,
                                   quoral_bytes_t value, int64_t ttl_s,
                                   const quoral_put_options_t *options, const quoral_reply_t *reply)
{
    const char *error = client_request_ttl_error(ttl_s, options);
    if (rejects(client, error ? error : check_bytes(key, value), reply)) {
        return QUORAL_INVALID_ARGUMENT;
    }
    client_call_spec_t question = ask_put(key, value, options);
    client_request_lease_slot(&question.body);
    question.slots = &(client_lease_slot_t){question.body.len, ttl_s};
    question.slots_n = 1;
    return client_pending_begin(client, &question, reply);
}

quoral_code_t quoral_get_async(quoral_client_t *client, quoral_bytes_t key,
                               const quoral_get_options_t *options, const quoral_reply_t *reply)
{
    if (rejects(client, check_bytes(key, quoral_str("")), reply)) {
        return QUORAL_INVALID_ARGUMENT;
    }
    client_call_spec_t question = ask_get(key, options);
    return client_pending_begin(client, &question, reply);
}

quoral_code_t quoral_delete_async(quoral_client_t *client, quoral_bytes_t key,
                                  const quoral_delete_options_t *options,
                                  const quoral_reply_t *reply)
{
    if (rejects(client, check_bytes(key, quoral_str("")), reply)) {
        return QUORAL_INVALID_ARGUMENT;
    }
    client_call_spec_t question = ask_delete(key, options);
    return client_pending_begin(client, &question, reply);
}

quoral_code_t quoral_commit_async(quoral_client_t *client, const quoral_txn_t *txn,
                                  uint32_t timeout_ms, const quoral_reply_t *reply)
{
    if (rejects(client, client_request_txn_error(txn), reply)) {
        return QUORAL_INVALID_ARGUMENT;
    }
    client_call_spec_t question = ask_txn(txn, timeout_ms);
    return client_pending_begin(client, &question, reply);
}

quoral_code_t quoral_call_async(quoral_client_t *client, const char *method, quoral_bytes_t body,
                                bool is_read, uint32_t timeout_ms, const quoral_reply_t *reply)
{
    if (rejects(client, check_method(method, body), reply)) {
        return QUORAL_INVALID_ARGUMENT;
    }
    client_call_spec_t question = ask_any(method, body, is_read, timeout_ms);
    return client_pending_begin(client, &question, reply);
}

void quoral_cancel(quoral_client_t *client, const void *arg)
{
    if (client && !client_is_inherited(client)) {
        pthread_mutex_lock(&client->lock);
        client_pendings_cancel(client, arg, client_now_us());
        pthread_mutex_unlock(&client->lock);
        client_wake(client);
    }
}
