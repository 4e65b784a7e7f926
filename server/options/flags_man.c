/* Formats the flags as a manual page, from the same table, titles and notes as --help-all. */
#include <string.h>

#include "base/text/roff.h"
#include "messages/version.h"
#include "server/options/flags.h"

static void print_flag(buf_t *out, const flag_info_t *info)
{
    buf_t name = {0};
    buf_t help = {0};
    buf_printf(&name, "--%s", info->name);
    if (info->section != FLAG_SECTION_PROGRAM) {
        buf_printf(&help, " '%s'", info->initial);
    }
    buf_byte(&name, '\0');
    buf_byte(&help, '\0');
    roff_entry(out, (const char *)name.data, (const char *)help.data);
    buf_clear(&help);
    buf_printf(&help, "%s\n", info->help);
    flag_print_note(&help, info);
    buf_byte(&help, '\0');
    roff_text(out, (const char *)help.data);
    buf_deinit(&name);
    buf_deinit(&help);
}

void flags_print_man(buf_t *out)
{
    roff_begin(out, "quorald", 8, QUORAL_VERSION,
               "Quoral server, an etcd-compatible distributed key-value store");
    buf_t usage = {0};
    flags_print_usage(&usage);
    buf_byte(&usage, '\0');
    buf_text(out, ".SH SYNOPSIS\n");
    roff_text(out, (const char *)usage.data + strlen("Usage:\n\n"));
    buf_deinit(&usage);
    buf_text(out, ".SH OPTIONS\nEach flag is shown with its default value.\n");
    for (unsigned section = 0; section < FLAG_SECTION_COUNT; section++) {
        buf_printf(out, ".SS %s\n", flag_section_title((flag_section_t)section));
        for (unsigned i = 0; i < FLAG_COUNT; i++) {
            if (flag_info((flag_t)i)->section == section) {
                print_flag(out, flag_info((flag_t)i));
            }
        }
    }
    buf_text(out, ".SH ENVIRONMENT\n");
    roff_text(out, flags_environment_text);
    buf_text(out, ".SH SEE ALSO\n.BR quoralctl (1),\n.BR quoralutl (1)\n");
}
