#include "actors/support/backup/backup_names.h"

#include <inttypes.h>
#include <stdio.h>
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

bool backup_name_parse(const char *name, uint64_t member_id, uint64_t *unix_s)
{
    struct tm at = {0};
    const char *dash = strchr(name, '-');
    if (!dash || !strptime(dash + 1, "%Y%m%dT%H%M%SZ", &at)) {
        return false;
    }
    char again[BACKUP_NAME_BYTES];
    *unix_s = (uint64_t)timegm(&at);
    backup_name(again, member_id, *unix_s);
    return strcmp(name, again) == 0;
}
