/* The hook through which the gateways report slow requests. */
#include "server/monitoring/request_log_shell.h"
#include "tests/support/test.h"

static bool uses_coarse_clock(uint64_t slow_us)
{
    log_t *log = log_open_default();
    request_log_t requests;
    slow_calls_t slow = request_log_init(&requests, log, slow_us, request_log_text_address);
    log_close(&log);
    return slow.coarse_us != NULL;
}

TEST(a_low_threshold_does_not_depend_on_the_coarse_clock)
{
    assert_false(uses_coarse_clock(1));
    assert_false(uses_coarse_clock(SLOW_CALLS_LAG_US));
    assert_true(uses_coarse_clock(300000)); /* the default */
}
