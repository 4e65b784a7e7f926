/* hosts: validates hosts, and reads the lines of /etc/hosts. Pure. */
#pragma once

#include "base/buf.h"

/* Appends the names on `line`, each followed by a zero byte, if the line has the IP address `address` or if `address`
 * is NULL. Overwrites parts of the line. */
void hosts_parse_line(char *line, const char *address, buf_t *out);
/* Returns whether the text is a DNS name, or an IP address other than the wildcard address. */
bool hosts_is_valid(const char *host);
/* Returns whether the text consists of the characters of a DNS name, and is not too long for one. */
bool hosts_is_name(const char *text);
