/* flags: the flags of flag_table.h as data, and a set of values for them. Pure. */
#pragma once

#include "server/options/flag_table.h"
#include "net/urls.h"
#include "base/buf.h"

typedef enum {
#define X(id, name, type, initial, support, section, in_file, detail, help) FLAG_##id,
    FLAG_TABLE(X)
#undef X
        FLAG_COUNT
} flag_t;

typedef enum {
    FLAG_TYPE_STRING,
    FLAG_TYPE_BOOL,
    FLAG_TYPE_UINT,
    FLAG_TYPE_UINT32,
    FLAG_TYPE_INT,
    FLAG_TYPE_DURATION, /* nanoseconds */
    FLAG_TYPE_URLS,
    FLAG_TYPE_STRINGS, /* comma-separated */
    FLAG_TYPE_CHOICE,  /* one of the words in `detail` */
    FLAG_TYPE_LEVEL,   /* the same in any case; empty for the default */
    FLAG_TYPE_GATES    /* A=true,B=false */
} flag_type_t;

typedef enum {
    FLAG_SUPPORT_ON,
    FLAG_SUPPORT_LATER,
    FLAG_SUPPORT_INERT,
    FLAG_SUPPORT_RULE
} flag_support_t;

typedef enum {
    FLAG_SECTION_MEMBER,
    FLAG_SECTION_CLUSTERING,
    FLAG_SECTION_SECURITY,
    FLAG_SECTION_AUTH,
    FLAG_SECTION_MONITORING,
    FLAG_SECTION_LOGGING,
    FLAG_SECTION_TRACING,
    FLAG_SECTION_FEATURES,
    FLAG_SECTION_UNSAFE,
    FLAG_SECTION_PROGRAM,
    FLAG_SECTION_COUNT
} flag_section_t;

typedef struct {
    const char *name;
    flag_type_t type;
    const char *initial;
    flag_support_t support;
    flag_section_t section;
    bool in_file;
    const char *detail;
    const char *help;
} flag_info_t;

const flag_info_t *flag_info(flag_t flag);
/* FLAG_COUNT when there is no such flag; the name is `len` bytes. */
flag_t flag_find(const char *name, size_t len);
/* "ETCD_DATA_DIR" for prefix "ETCD"; yours. */
char *flag_env_name(flag_t flag, const char *prefix);

typedef struct {
    char *text;      /* as given, or the default */
    bool is_set;     /* given by somebody */
    bool yes;        /* BOOL */
    uint64_t number; /* UINT, UINT32 */
    int64_t integer; /* INT, DURATION */
    urls_t urls;     /* URLS */
    char *all;       /* --join: the entries of every occurrence; NULL if there are none */
} flag_value_t;

typedef struct {
    flag_value_t values[FLAG_COUNT];
} flag_set_t;

/* All defaults. */
void flag_set_init(flag_set_t *self);
void flag_set_deinit(flag_set_t *self);
/* Restores the default, as if the flag had never been given. */
void flag_set_reset(flag_set_t *self, flag_t flag);
/* NULL = the value holds now; else why it does not fit, in the words of Go's flag package; yours. */
char *flag_set_put(flag_set_t *self, flag_t flag, const char *text)
    __attribute__((warn_unused_result));
/* Converts a text such as "8GiB" or "2s" for a flag that counts bytes, milliseconds or seconds. */
bool flag_parse_with_unit(flag_t flag, const char *text, int64_t *number);
/* What must stand in place of a value that does not fit: "true or false", yours; NULL = the error says it. */
char *flag_expected(flag_t flag);
/* Returns whether the flag's value means the same as this text. */
bool flag_has_value(const flag_set_t *self, flag_t flag, const char *text);
/* Names what quoting or copying has added to the value, such as a Windows line end; NULL = nothing. The caller frees
 * the text. */
char *flag_find_damage(flag_t flag, const char *text);

/* Returns the value as a message may show it. The caller frees it. */
char *flag_redact(flag_t flag, const char *text);

/* The help texts. */
void flags_print_synopsis(buf_t *out);
void flags_print_usage(buf_t *out);
void flags_print_help(buf_t *out);
void flags_print_help_all(buf_t *out);
/* The same as a page of `man`. */
void flags_print_man(buf_t *out);
/* What both are made of. The note is a line, or nothing when the flag does what it says. */
const char *flag_section_title(flag_section_t section);
void flag_print_note(buf_t *out, const flag_info_t *info);
extern const char flags_environment_text[];
