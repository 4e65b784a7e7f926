#include "actors/support/backup/backup_names.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

void backup_name(char out[BACKUP_NAME_BYTES], uint64_t member_id, uint64_t unix_s)
{
    time_t seconds = (time_t)unix_s;
    struct tm at = {0};
    char text[sizeof "20261224T062400Z"];
    (void)gmtime_r(&seconds, &at);
    (void)strftime(text, sizeof text, "%Y%m%dT%H%M%SZ", &at);
    (void)snprintf(out, BACKUP_NAME_BYTES, "%" PRIx64 "-%s.db", member_id, text);
}

static bool parse_time(const char *name, uint64_t *unix_s)
{
    struct tm at = {0};
    const char *dash = strchr(name, '-');
    if (!dash || !strptime(dash + 1, "%Y%m%dT%H%M%SZ", &at)) {
        return false;
    }
    time_t seconds = timegm(&at);
    *unix_s = (uint64_t)seconds;
    return seconds >= 0;
}

bool backup_name_parse(const char *name, uint64_t member_id, uint64_t *unix_s)
{
    if (!parse_time(name, unix_s)) {
        return false;
    }
    char again[BACKUP_NAME_BYTES];
    backup_name(again, member_id, *unix_s);
    return strcmp(name, again) == 0;
}

void backup_label(char out[BACKUP_LABEL_BYTES], uint64_t member_id, uint64_t unix_s,
                  uint64_t history_id)
{
    char name[BACKUP_NAME_BYTES];
    backup_name(name, member_id, unix_s);
    name[strcspn(name, ".")] = '\0';
    (void)snprintf(out, BACKUP_LABEL_BYTES, ".%s.history-%" PRIx64, name, history_id);
}

bool backup_label_parse(const char *name, uint64_t member_id, uint64_t *unix_s,
                        uint64_t *history_id)
{
    if (!parse_time(name, unix_s)) {
        return false;
    }
    char again[BACKUP_LABEL_BYTES];
    *history_id = strtoull(strrchr(name, '-') + 1, NULL, 16);
    backup_label(again, member_id, *unix_s, *history_id);
    return strcmp(name, again) == 0;
}
