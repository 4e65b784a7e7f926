/* libquoral's transactions: one invalid argument makes the whole transaction fail. */
#include "client/native/calls/client_request.h"
#include "tests/support/test.h"

static const quoral_bytes_t missing = {NULL, 3};

TEST(what_is_usable_is_committed)
{
    quoral_txn_t *txn = quoral_txn_new();
    quoral_txn_if(txn, quoral_str("k"), QUORAL_IF_LEASE, QUORAL_NOT_EQUAL, 0);
    quoral_txn_if_value(txn, quoral_str("k"), QUORAL_LESS, quoral_str(NULL));
    quoral_txn_put(txn, QUORAL_THEN, quoral_str("k"), quoral_str(NULL), NULL);
    quoral_txn_get(txn, QUORAL_ELSE, quoral_str("k"), NULL);
    quoral_txn_delete(txn, QUORAL_ELSE, quoral_str("k"), NULL);
    assert_null(client_request_txn_error(txn));
    assert_true(client_request_txn(txn).len > 0);
    quoral_txn_destroy(&txn);
}

/* Passes invalid argument number i. Returns false after the last one. */
static bool add_wrong(quoral_txn_t *txn, int i)
{
    quoral_bytes_t key = quoral_str("k");
    switch (i) {
    case 0: quoral_txn_if(txn, missing, QUORAL_IF_VERSION, QUORAL_EQUAL, 0); return true;
    case 1: quoral_txn_if(txn, key, (quoral_target_t)3, QUORAL_EQUAL, 0); return true;
    case 2: quoral_txn_if(txn, key, (quoral_target_t)5, QUORAL_EQUAL, 0); return true;
    case 3: quoral_txn_if(txn, key, QUORAL_IF_VERSION, (quoral_relation_t)4, 0); return true;
    case 4: quoral_txn_if_value(txn, key, QUORAL_EQUAL, missing); return true;
    case 5: quoral_txn_if_value(txn, key, (quoral_relation_t)-1, key); return true;
    case 6: quoral_txn_put(txn, QUORAL_THEN, key, missing, NULL); return true;
    case 7: quoral_txn_put(txn, (quoral_branch_t)1, key, key, NULL); return true;
    case 8: quoral_txn_get(txn, QUORAL_ELSE, missing, NULL); return true;
    case 9: quoral_txn_get(txn, (quoral_branch_t)4, key, NULL); return true;
    case 10: quoral_txn_delete(txn, QUORAL_THEN, missing, NULL); return true;
    case 11: quoral_txn_delete(txn, (quoral_branch_t)0, key, NULL); return true;
    default: return false;
    }
}

TEST(a_wrong_part_refuses_the_whole)
{
    bool is_one = true;
    for (int i = 0; is_one; i++) {
        quoral_txn_t *txn = quoral_txn_new();
        is_one = add_wrong(txn, i);
        quoral_txn_put(txn, QUORAL_THEN, quoral_str("k"), quoral_str("v"), NULL);
        assert_int_equal(client_request_txn_error(txn) != NULL, is_one);
        quoral_txn_destroy(&txn);
    }
}
