/* json_comments: removes JavaScript's comments from JSON, as in .NET's appsettings.json. Pure. */
#pragma once

#include "base/buf.h"

/* Replaces the comments with spaces, and keeps the line numbers. Returns false if there are none, or if the rest has
 * anything but JSON's tokens, such as a URL without quotes in YAML. Discard the text in that case. */
bool json_comments_erase(buf_t *text);
