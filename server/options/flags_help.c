#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "server/options/flags.h"

const char flags_environment_text[] = "Flags can also be set with environment variables, such as "
                                      "QUORAL_DATA_DIR or\nETCD_DATA_DIR for --data-dir.\n";

void flags_print_usage(buf_t *out)
{
    buf_text(
        out,
        "Usage:\n"
        "\n"
        "  quorald [flags]\n"
        "    Start a server.\n"
        "\n"
        "  quorald restore <snapshot file> [--keep-revision] [flags]\n"
        "    Restore a cluster on one stopped founder, and exit. The revision is raised, so that\n"
        "    watchers reload, unless you pass --keep-revision.\n"
        "\n"
        "  quorald reset [flags]\n"
        "    Empty a stopped member, and exit. Both commands keep the previous data in the data\n"
        "    directory. Without flags or variables, they read /etc/quoral/quorald.yaml.\n"
        "\n"
        "  quorald --version\n"
        "    Show the version.\n"
        "\n"
        "  quorald -h | --help\n"
        "    Show all flags.\n"
        "\n"
        "  quorald --config-file <path>\n"
        "    Read the configuration from a YAML or JSON file. Other flags and the environment\n"
        "    are then ignored.\n"
        "\n"
        "  quorald --print-wiring\n"
        "    Show the actors and their connections in Graphviz format.\n"
        "\n"
        "  quorald --health\n"
        "    Check the health of the member in this container. Exits with 1 if it is unhealthy.\n");
}

const char *flag_section_title(flag_section_t section)
{
    switch (section) {
    case FLAG_SECTION_MEMBER: return "Member";
    case FLAG_SECTION_CLUSTERING: return "Clustering";
    case FLAG_SECTION_SECURITY: return "Security";
    case FLAG_SECTION_AUTH: return "Auth";
    case FLAG_SECTION_MONITORING: return "Profiling and Monitoring";
    case FLAG_SECTION_LOGGING: return "Logging";
    case FLAG_SECTION_TRACING: return "Distributed tracing";
    case FLAG_SECTION_FEATURES: return "Features";
    case FLAG_SECTION_UNSAFE: return "Unsafe feature";
    default: return "Program";
    }
}

void flag_print_note(buf_t *out, const flag_info_t *info)
{
    if (info->support == FLAG_SUPPORT_LATER) {
        buf_text(out, "(Not supported: a new member refuses to start with this flag; an existing "
                      "member ignores it.)\n");
    } else if (info->support == FLAG_SUPPORT_INERT) {
        buf_printf(out, "(Accepted without effect: %s.)\n", info->detail);
    }
}

static void print_flag(buf_t *out, const flag_info_t *info)
{
    if (info->section == FLAG_SECTION_PROGRAM) {
        buf_printf(out, "  --%s\n", info->name);
    } else {
        buf_printf(out, "  --%s '%s'\n", info->name, info->initial);
    }
    buf_printf(out, "    %s\n", info->help);
    if (info->support == FLAG_SUPPORT_LATER || info->support == FLAG_SUPPORT_INERT) {
        buf_text(out, "    ");
        flag_print_note(out, info);
    }
}

void flags_print_help(buf_t *out)
{
    for (unsigned section = 0; section < FLAG_SECTION_COUNT; section++) {
        buf_text(out, "\n");
        buf_text(out, flag_section_title((flag_section_t)section));
        buf_text(out, ":\n");
        for (unsigned i = 0; i < FLAG_COUNT; i++) {
            if (flag_info((flag_t)i)->section == section) {
                print_flag(out, flag_info((flag_t)i));
            }
        }
    }
    buf_text(out, "\n");
    buf_text(out, flags_environment_text);
}
