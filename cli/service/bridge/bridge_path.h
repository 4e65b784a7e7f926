/* bridge_path: translates between a caller's targets and the program's URLs, for requests, redirects and cookies. Pure.
 *
 * A target is what follows $QUORAL_URL/SERVICE, and what follows the URL of --proxy: nothing, "/PATH", "/PATH?QUERY" or
 * "?QUERY". It is passed on without decoding. At an upstream, it is the whole path and query. */
#pragma once

#include "net/http/http_probe.h"

enum { BRIDGE_HOST_BYTES = sizeof "127.255.255.255:65535" };

/* Returns NULL, or a static error if the target is malformed or some server could find a ".." segment in it. */
const char *bridge_path_check(slice_t target);
/* Returns whether a Host header is "localhost", 127.X.Y.Z or [::1], with an optional port. Other forms do not count,
 * because browsers send no Sec-Fetch-Site to some of them. */
bool bridge_path_is_loopback(slice_t host);
/* Returns whether two Host headers name the same address, taking "localhost" for 127.0.0.1. */
bool bridge_path_is_same_host(slice_t a, slice_t b);
/* Appends the program's own path and query for a checked target. */
void bridge_path_join(buf_t *out, const http_probe_target_t *program, slice_t target);
/* Appends the Location of the program's response to `target`. One that names the program itself becomes a target. If
 * it is outside the proxied path, that target fails bridge_path_check. */
void bridge_path_export_location(buf_t *out, const http_probe_target_t *program, slice_t target,
                                 slice_t location);
/* The same for a program that was sent an upstream's `host`. An absolute URL stays absolute, with that host. */
void bridge_path_export_upstream_location(buf_t *out, const http_probe_target_t *program,
                                          slice_t host, slice_t target, slice_t location);
/* Appends a worker's Location for an upstream's caller. */
void bridge_path_import_upstream_location(buf_t *out, slice_t location);
/* Appends a worker's Location for the caller. One without a host cannot lead to another service. */
void bridge_path_import_location(buf_t *out, slice_t service_url, slice_t location);
/* Appends the program's Set-Cookie value, with its Path relative to the proxied path. */
void bridge_path_export_cookie(buf_t *out, const http_probe_target_t *program, slice_t cookie);
/* Appends the Set-Cookie value of a worker's response to `target`, with a Path inside that service. */
void bridge_path_import_cookie(buf_t *out, slice_t service_url, slice_t target, slice_t cookie);
