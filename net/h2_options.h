/* h2_options: nghttp2 options that both the gateway and the gRPC client need. Pure. */
#pragma once

#include <nghttp2/nghttp2.h>

/* The reference is weak because the library at run time may be newer than its headers were at build time. */
#if NGHTTP2_VERSION_NUM < 0x014300
void nghttp2_option_set_glitch_rate_limit(nghttp2_option *option, uint64_t burst, uint64_t rate);
#endif
#pragma weak nghttp2_option_set_glitch_rate_limit

/* Since 1.67, nghttp2 closes a connection after too many "glitches". These include frames that were in flight when
 * their stream was reset, which RFC 9113 section 5.1 allows. In 1.67 and 1.68, the DATA frames of 1,000 refused calls,
 * or 16 MB of canceled responses, reach the limit. */
static inline void h2_options_disable_glitch_limit(nghttp2_option *option)
{
    if (nghttp2_option_set_glitch_rate_limit) {
        nghttp2_option_set_glitch_rate_limit(option, UINT32_MAX, UINT32_MAX);
    }
}
