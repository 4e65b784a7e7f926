/* service_follows: the applied revision across several caches, which switch to a new history at different times after a
 * restore. */
#include "client/native/api/service_follows_shell.h"
#include "tests/support/test.h"

/* Uses destroyed caches, so that the test can set their progress directly. */
static service_follows_t two_caches(void)
{
    return (service_follows_t){.count = 2,
                               .applies_itself = true,
                               .last = {{.revision = 30, .changed = 23, .changes = 2},
                                        {.revision = 30, .changed = 20, .changes = 1}}};
}

static int64_t applied(const service_follows_t *self)
{
    return service_follows_progress(self).revision;
}

TEST(applying_the_last_change_means_being_up_to_date)
{
    service_follows_t follows = two_caches();
    assert_int_equal(applied(&follows), 0);
    service_follows_set_applied(&follows, 22);
    assert_int_equal(applied(&follows), 22);
    service_follows_set_applied(&follows, 23);
    assert_int_equal(applied(&follows), 30);
}

TEST(caches_are_restored_one_after_the_other)
{
    service_follows_t follows = two_caches();
    service_follows_set_applied(&follows, 23);
    service_follows_reset(&follows, NULL);
    assert_int_equal(applied(&follows), 30);
    follows.last[0] = (client_told_t){.revision = 5, .changed = 5, .changes = 3};
    assert_int_equal(applied(&follows), 0);
    service_follows_set_applied(&follows, 5);
    assert_int_equal(applied(&follows), 5);
    service_follows_reset(&follows, NULL);
    follows.last[1] = (client_told_t){.revision = 6, .changed = 6, .changes = 1}; /* unchanged */
    assert_int_equal(applied(&follows), 5);
    follows.last[1] = (client_told_t){.revision = 7, .changed = 7, .changes = 2};
    assert_int_equal(applied(&follows), 0);
}

TEST(what_was_not_applied_before_a_restore_is_not_afterwards)
{
    service_follows_t follows = two_caches();
    service_follows_set_applied(&follows, 20);
    service_follows_reset(&follows, NULL);
    follows.last[0] = (client_told_t){.revision = 5, .changed = 5, .changes = 2};
    assert_int_equal(applied(&follows), 0);
}
