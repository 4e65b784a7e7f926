#include "server/log/log_line.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/text/json_writer.h"

const char *log_level_name(log_level_t level)
{
    switch (level) {
    case LEVEL_DEBUG: return "debug";
    case LEVEL_INFO: return "info";
    case LEVEL_WARN: return "warn";
    case LEVEL_ERROR: return "error";
    case LEVEL_FATAL: return "fatal";
    }
    return "unknown";
}

void log_time(buf_t *out, uint64_t unix_us)
{
    time_t seconds = (time_t)(unix_us / 1000000);
    struct tm parts = {0};
    (void)gmtime_r(&seconds, &parts);
    char text[64];
    size_t len = strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%S", &parts);
    buf_append(out, text, len);
    buf_printf(out, ".%06uZ", (unsigned)(unix_us % 1000000));
}

/* "dir/file.c:12" of a longer path. */
static const char *short_caller(const char *caller)
{
    const char *last = strrchr(caller, '/');
    if (!last) {
        return caller;
    }
    while (last > caller && last[-1] != '/') {
        last--;
    }
    return last;
}

/* A blank after each colon and comma outside of strings. */
static void append_spaced(buf_t *out, const char *fields)
{
    bool in_string = false;
    for (const char *c = fields; *c; c++) {
        buf_byte(out, (uint8_t)*c);
        if (in_string && *c == '\\' && c[1]) {
            buf_byte(out, (uint8_t) * ++c);
        } else if (*c == '"') {
            in_string = !in_string;
        } else if (!in_string && (*c == ':' || *c == ',')) {
            buf_byte(out, ' ');
        }
    }
}

/* Text that must not break a console line in two. */
static void append_visible(buf_t *out, const char *text)
{
    for (; *text; text++) {
        bool control = (unsigned char)*text < 0x20 || *text == 0x7f;
        buf_byte(out, control ? ' ' : (uint8_t)*text);
    }
}

void log_words(buf_t *out, const char *text, const log_field_t *fields)
{
    append_visible(out, text);
    buf_t members = {0};
    log_fields_append(&members, fields);
    char *compact = buf_take_text(&members);
    if (*compact) {
        buf_text(out, "\t{");
        append_spaced(out, compact);
        buf_byte(out, '}');
    }
    free(compact);
}

static void console_line(buf_t *out, log_level_t level, uint64_t unix_us, const char *caller,
                         const char *text, const log_field_t *fields)
{
    log_time(out, unix_us);
    buf_byte(out, '\t');
    buf_text(out, log_level_name(level));
    buf_byte(out, '\t');
    append_visible(out, short_caller(caller));
    buf_byte(out, '\t');
    log_words(out, text, fields);
}

static void json_line(buf_t *out, log_level_t level, uint64_t unix_us, const char *caller,
                      const char *text, const log_field_t *fields)
{
    buf_t time = {0};
    log_time(&time, unix_us);
    json_writer_t json = {.out = out};
    json_write_open(&json, NULL, '{');
    json_write_text(&json, "level", log_level_name(level));
    json_write_slice(&json, "ts", buf_slice(&time));
    json_write_text(&json, "caller", short_caller(caller));
    json_write_text(&json, "msg", text);
    log_fields_append(out, fields);
    json_write_close(&json, '}');
    buf_deinit(&time);
}

void log_line(buf_t *out, bool console, log_level_t level, uint64_t unix_us, const char *caller,
              const char *text, const log_field_t *fields)
{
    if (console) {
        console_line(out, level, unix_us, caller, text, fields);
    } else {
        json_line(out, level, unix_us, caller, text, fields);
    }
    buf_byte(out, '\n');
}
