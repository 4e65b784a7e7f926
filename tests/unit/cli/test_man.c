/* Man pages list every flag and command, and no line of help text is interpreted as a roff request. */
#include <stdlib.h>
#include <string.h>

#include "base/text/roff.h"
#include "base/xalloc.h"
#include "cli/commands/commands.h"
#include "cli/man.h"
#include "cli/utl/utl.h"
#include "server/options/flags.h"
#include "tests/support/test.h"

TEST(text_is_no_command)
{
    buf_t out = {0};
    roff_text(&out, "a-b\\c\n.TH x\n'x' `y`\n\n  kept\n\n  as is\nagain");
    char *text = buf_take_text(&out);
    assert_string_equal(
        text, "a\\-b\\ec\n\\&.TH x\n\\&\\(aqx\\(aq \\(gay\\(ga\n.sp\n.nf\n  kept\n.sp\n  as is\n"
              ".fi\nagain\n");
    free(text);
}

/* Fails unless the page has the text; `line` is as the page writes it. */
static void expect(const char *page, const char *before, const char *text, const char *after)
{
    buf_t out = {0};
    buf_text(&out, before);
    roff_words(&out, text);
    buf_text(&out, after);
    char *wanted = buf_take_text(&out);
    if (strstr(page, wanted) == NULL) {
        fail_msg("not in the page: %s", wanted);
    }
    free(wanted);
}

TEST(the_servers_page_has_every_flag)
{
    buf_t out = {0};
    flags_print_man(&out);
    char *page = buf_take_text(&out);
    for (unsigned i = 0; i < FLAG_COUNT; i++) {
        const flag_info_t *info = flag_info((flag_t)i);
        char *name = xasprintf("--%s", info->name);
        expect(page, "\n.TP\n\\fB", name, "\\fR");
        expect(page, "\n", info->help, "\n");
        free(name);
    }
    free(page);
}

static void expect_flags(const char *page, const flag_def_t *defs)
{
    for (; defs != NULL && defs->name != NULL; defs++) {
        char *name = xasprintf("--%s", defs->name);
        expect(page, "", name, "\\fR");
        expect(page, "\n", defs->usage, "");
        free(name);
    }
}

static void expect_commands(const char *page, const command_t *command, const char *words)
{
    for (size_t i = 0; command->children != NULL && command->children[i] != NULL; i++) {
        const command_t *child = command->children[i];
        char *below = xasprintf("%s%s", words, child->name);
        expect(page, "\n.SS ", below, "");
        expect_flags(page, child->flags);
        expect_flags(page, child->shared_flags);
        char *next = xasprintf("%s ", below);
        expect_commands(page, child, next);
        free(next);
        free(below);
    }
}

TEST(the_tools_pages_have_every_command)
{
    const program_t *const programs[] = {&program_quoralctl, &program_quoralutl};
    for (size_t i = 0; i < 2; i++) {
        buf_t out = {0};
        program_print_man(programs[i], "1.2", &out);
        char *page = buf_take_text(&out);
        assert_non_null(strstr(page, "\"Quoral 1.2\"\n.SH NAME\n"));
        expect_commands(page, programs[i]->root, "");
        expect_flags(page, programs[i]->globals);
        free(page);
    }
}
