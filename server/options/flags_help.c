#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "server/options/flags.h"

const char flags_environment_text[] = "Flags can also be set with environment variables, such as "
                                      "QUORAL_DATA_DIR or\nETCD_DATA_DIR for --data-dir.\n";

/* The flags of --help, which must fit on one screen. */
static const struct {
    flag_t flag;
    const char *value, *summary;
} common_flags[] = {
    {FLAG_NAME, "NAME", "This member's name (with --join: host name)"},
    {FLAG_DATA_DIR, "DIR", "Where this member stores its data"},
    {FLAG_CONFIG_FILE, "FILE", "Read a YAML file and ignore other flags"},
    {FLAG_JOIN, "HOST,...", "The founders; the same on every member"},
    {FLAG_SECRET, "FILE", "Cluster secret, for TLS and authentication"},
    {FLAG_OPEN_JOIN, "", "Join without a secret, on a trusted network"},
    {FLAG_REPLICA, "", "Join as a read replica, which never votes"},
    {FLAG_EXTRA_NAMES, "HOST,...", "More names for this member's certificate"},
    {FLAG_LISTEN_CLIENT, "URLS", "For gRPC and HTTP clients (port 2379)"},
    {FLAG_ADVERTISE_CLIENT, "URLS", "Where clients can reach this member"},
    {FLAG_LISTEN_PEER, "URLS", "For the other members (port 2380)"},
    {FLAG_LISTEN_NATIVE, "URLS", "For ZeroMQ requests (client port + 2)"},
    {FLAG_LISTEN_PUBLISH, "URLS", "For ZeroMQ subscribers (client port + 3)"},
    {FLAG_LISTEN_METRICS, "URLS", "For metrics and health checks only"},
    {FLAG_LISTEN_DNS, "HOST:PORT", "Answer DNS queries for services"},
    {FLAG_COMPACTION_RETENTION, "TIME", "History to keep, such as 1h (default: all)"},
    {FLAG_QUOTA, "SIZE", "Storage quota (default: 2GiB)"},
    {FLAG_MEMORY_BUDGET, "SIZE", "Memory that this member may use"},
    {FLAG_BACKUP_DIR, "DIR", "Save daily backups in this directory"},
    {FLAG_LOG_LEVEL, "LEVEL", "debug, info (default), warn or error"},
    {FLAG_LOG_FORMAT, "FORMAT", "json (default) or console"},
    {FLAG_VERSION, "", "Print the version"},
};

/* docker/quoral-compose searches --help for "quorald restore" to learn whether an image has that command. */
void flags_print_synopsis(buf_t *out)
{
    buf_text(out, "Usage:\n"
                  "  quorald [flags]                   Start a member of a Quoral cluster\n"
                  "  quorald restore FILE [flags]      Restore a backup on one stopped founder\n"
                  "  quorald reset [flags]             Empty a stopped member\n"
                  "  quorald recover [flags]           Recover from quorum loss on one survivor\n"
                  "  quorald --help | --help-all       Show the common flags, or all flags\n");
}

void flags_print_help(buf_t *out)
{
    flags_print_synopsis(out);
    buf_text(out,
             "\nExamples:\n"
             "  # One member for development, on localhost:2379\n"
             "  quorald --data-dir data\n"
             "  # A secured cluster: run \"quoralutl init db1,db2,db3\" once, then on each host\n"
             "  quorald --data-dir data --secret cluster.secret --join db1,db2,db3\n"
             "\nCommon flags:\n");
    for (size_t i = 0; i < sizeof common_flags / sizeof *common_flags; i++) {
        char *flag =
            xasprintf("--%s %s", flag_info(common_flags[i].flag)->name, common_flags[i].value);
        buf_printf(out, "  %-32s  %s\n", flag, common_flags[i].summary);
        free(flag);
    }
    buf_text(out, "\n");
    buf_text(out, flags_environment_text);
}

void flags_print_usage(buf_t *out)
{
    buf_text(
        out,
        "Usage:\n"
        "\n"
        "  quorald [flags]\n"
        "    Start a server.\n"
        "\n"
        "  quorald restore <snapshot file or directory> [--at <time or revision>] "
        "[--keep-revision] [flags]\n"
        "    Restore a cluster on one stopped founder, and exit. The revision is raised, so that\n"
        "    watchers reload, unless you pass --keep-revision.\n"
        "\n"
        "  quorald reset [flags]\n"
        "    Empty a stopped member, and exit. Both commands keep the previous data in the data\n"
        "    directory. Without flags or variables, they read /etc/quoral/quorald.yaml.\n"
        "\n"
        "  quorald recover [--snapshot-dir <directory> | --no-snapshot] [flags]\n"
        "    After quorum loss, make one stopped survivor the only member, and exit. As in a\n"
        "    restore, all locks end and the revision is raised. The history is first saved as a\n"
        "    snapshot, by default in the data directory. The command refuses while another member\n"
        "    answers, and finds its settings as reset does.\n"
        "\n"
        "  quorald --version\n"
        "    Show the version.\n"
        "\n"
        "  quorald -h | --help\n"
        "    Show the common flags.\n"
        "\n"
        "  quorald --help-all\n"
        "    Show all flags.\n"
        "\n"
        "  quorald --config-file <path>\n"
        "    Read the configuration from a YAML or JSON file. Other flags and the environment\n"
        "    are then ignored.\n"
        "\n"
        "  quorald --check-config [flags]\n"
        "    Check the settings, without using the data directory or the network.\n"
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

void flags_print_help_all(buf_t *out)
{
    flags_print_usage(out);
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
