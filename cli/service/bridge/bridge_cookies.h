/* bridge_cookies: keeps a cookie that one service has set from being sent to another. Pure; stateless.
 *
 * A cookie jar ignores ports (RFC 6265 section 8.5), so all upstreams on one host share their cookies. Programs read
 * cookies by name and value, so these cannot change. Instead, each gets a *label*: a second cookie with the same
 * attributes, which a jar therefore stores, sends and expires together with the first.
 *
 *     quoral-owner-SERVICE-NAME=PAIR
 *
 * The three parts are hashes of the service, of the cookie's name, and of its name and value. They must never change,
 * because a jar can outlive this process, or be shared with other ones. A cookie without a label was set by hand. */
#pragma once

#include "net/http/http_fields.h"

/* Returns a header's value up to the first label in it, so it may be empty. A worker can relay labels from its own
 * upstreams, but must not replace those in its caller's jar. */
slice_t bridge_cookies_without_labels(slice_t text);
/* Appends the Set-Cookie value of the label for one that `service` has sent. */
void bridge_cookies_write_label(buf_t *out, const char *service, slice_t set_cookie);
/* Removes the labels from a request to `service`, and the cookies that only other services have set. */
void bridge_cookies_filter(http_fields_t *request, const char *service);
