/* console: the static files of the web console (docs/guides/monitoring.md). The build compresses the files in site/ and
 * embeds them in the program (embed.cmake); pages_console.c serves them. Pure; constants only. */
#pragma once

#include <stddef.h>
#include <stdint.h>

/* The value of --console, which decides what browsers may do. */
typedef enum {
    CONSOLE_READ,  /* read-only, unless authentication is enabled */
    CONSOLE_WRITE, /* browsers may do whatever other clients may */
    CONSOLE_OFF    /* the console is not served */
} console_mode_t;

typedef struct {
    const char *name; /* "app.js" */
    const char *type;
    const char *etag;    /* includes the quotes; derived from the contents */
    const uint8_t *data; /* gzip-compressed */
    size_t len;
} console_file_t;

extern const console_file_t console_files[];
extern const size_t console_file_count;
